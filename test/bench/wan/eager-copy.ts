/** The copy of a large stored layer, for which no client waits. */

import { applyPolicy } from "../../support/fixtures/lazy-policy.ts";
import { settledBytes } from "../../support/wan/wan-link.ts";
import { growthMiB } from "../harness/processes.ts";
import { atLeast, atMost, medianAtMost, spreadOf, type WanResult } from "../harness/results.ts";
import { warmUp } from "./first-pull.ts";
import { bytesOf, type Image, pushLikeDocker, uniqueImage } from "./images.ts";
import { BYTES_PER_BYTE_MAX, describeLink, longLink, MIB, scaled } from "./link.ts";
import { figuresOf, inRounds, timed } from "./rounds.ts";
import { expectLocal, inTwoRegions, policyOf, type TwoRegions } from "./two-regions.ts";

const GROWTH_MIB_MAX = 128;
const SAMPLE_MS = 50;

/** `aim` is the percentage of the link's rate that the layer's own bytes should fill. */
export const COPIES = [
  { cell: "wan-copy-clean", shape: longLink(200, 0), aim: 85 },
  { cell: "wan-copy-loss", shape: longLink(150, 0.01), aim: 60 },
] as const;

export async function measureEagerCopy({ cell, shape, aim }: (typeof COPIES)[number]): Promise<WanResult> {
  const bytes = scaled(1024 * MIB);
  return await inTwoRegions({ far: "ap", shape }, async (regions) => {
    await warmUp(regions);
    const rounds = await inRounds(async (round) => await copyAlone(regions, uniqueImage(`lazy/app-${round}`, [bytes])));

    const shares = rounds.map(({ copyMs }) => (100 * bytes) / ((shape.bytesPerSecond * copyMs) / 1000));
    const carried = rounds.map(({ bytesPerByte }) => bytesPerByte);
    return {
      cell,
      about: `a layer of ${bytes / MIB} MiB, ${describeLink(regions.link)}`,
      rounds: rounds.length,
      figures: figuresOf(rounds, {
        "the copy, s": ({ copyMs }) => copyMs / 1000,
        "the copy, MiB/s": ({ copyMs }) => (1000 * bytes) / MIB / copyMs,
      }),
      against: [],
      judgements: [
        atLeast(`${cell}, % of the link`, spreadOf(shares), aim),
        medianAtMost(`${cell}, bytes on the link per byte`, carried, BYTES_PER_BYTE_MAX),
        // Not the median: later rounds reuse the memory of the first.
        atMost(
          `${cell}, the receiver's growth in MiB`,
          Math.max(...rounds.map(({ grownMiB }) => grownMiB)),
          GROWTH_MIB_MAX,
        ),
      ],
    };
  });
}

/** Pushes while the repository is lazy. The clock starts when the target is given a policy that makes it eager. */
export async function copyAlone(
  regions: TwoRegions,
  image: Image,
): Promise<Readonly<Record<"copyMs" | "grownMiB" | "bytesPerByte", number>>> {
  const { cluster, far, link, source, watch } = regions;
  const { pid, registry } = cluster.node(far);
  await pushLikeDocker(source, image);
  await watch.untilKnown([image]);
  await watch.expectNotStored(image);
  const before = await link.carriedBytes();
  const copying = timed(async () => await watch.untilStored([image]));
  const [copyMs, grownMiB] = await Promise.all([
    copying,
    growthMiB(pid, async () => await copying, SAMPLE_MS),
    applyPolicy(registry, policyOf(image.repository)),
  ]);
  await expectLocal(regions, [image]);
  return { copyMs, grownMiB, bytesPerByte: ((await settledBytes(link)) - before) / bytesOf([image]) };
}
