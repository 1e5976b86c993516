/** An image of twelve layers, from a client whose own link has the bandwidth of the one between the regions, and no latency. */
import type { Address } from "../harness/exchange.ts";
import { medianAtMost, type WanResult } from "../harness/results.ts";
import { positive } from "../harness/variables.ts";
import { pushLikeDocker, uniqueImage } from "./images.ts";
import { describeLink, linkMs, MIB, openLink } from "./link.ts";
import { figuresOf, inPairedRounds, startClock } from "./rounds.ts";
import { againstSkopeo, startSkopeoMirror } from "./skopeo-mirror.ts";
import { expectLocal, inTwoRegions, pushUntilResident, type TwoRegions } from "./two-regions.ts";

const LAYERS_KB = [75_000, 1, 50_000, 20, 200_000, 300, 40_000, 4, 25_000, 8_000, 1_575, 100];
const LAYERS_MB = LAYERS_KB.reduce((sum, size) => sum + size) / 1000;
const UPLOAD_TIMES_MAX = 1.2;

type Times = Readonly<Record<"aloneMs" | "pushedMs" | "residentMs" | "concernMs", number>>;

export async function measureLayeredImage(): Promise<WanResult> {
  const megabytes = positive("IMAGE_MB", LAYERS_MB);
  const sizes = LAYERS_KB.map((size) => 1000 * Math.ceil((size * megabytes) / LAYERS_MB));
  return await inTwoRegions({ far: "us" }, async (regions) => {
    const { source, roundTripMs } = regions;
    const mirror = await startSkopeoMirror(regions);
    await using toNode = await openLink(source, 0);
    await using toMirror = mirror === undefined ? undefined : await openLink(mirror.source, 0);
    // Opens the connection for blobs, which nodes keep.
    await pushUntilResident(regions, uniqueImage("concern/warm-up", [4 * MIB]), toNode);
    const rounds = await inPairedRounds(
      async () => await pushUnderEachRule(regions, sizes, toNode),
      async () => (await mirror?.run(sizes, { through: toMirror }))?.totalMs,
    );

    const uploadTimes = rounds.map(({ residentMs, aloneMs }) => residentMs / aloneMs);
    return {
      cell: "wan-image",
      about: `${sizes.length} layers of ${megabytes} MB in all, ${describeLink(regions.link)}; compared from the upload's first byte`,
      rounds: rounds.length,
      figures: figuresOf(rounds, {
        "the link's time, s": () => linkMs(megabytes * 1e6) / 1000,
        "the upload alone, s": ({ aloneMs }) => aloneMs / 1000,
        "the upload beside the copy, s": ({ pushedMs }) => pushedMs / 1000,
        "first byte to resident, s": ({ residentMs }) => residentMs / 1000,
        "round trips that write concern adds to the PUT": ({ concernMs }) => concernMs / roundTripMs,
        "push and skopeo sync, s": ({ skopeoMs }) => skopeoMs / 1000,
        "push and skopeo sync / our upload alone": ({ skopeoMs, aloneMs }) => skopeoMs / aloneMs,
      }),
      against: againstSkopeo(rounds.map(({ skopeoMs, residentMs }) => skopeoMs / residentMs)),
      judgements: [medianAtMost("wan-image, first byte to resident / the upload alone", uploadTimes, UPLOAD_TIMES_MAX)],
    };
  });
}

async function pushUnderEachRule(regions: TwoRegions, sizes: readonly number[], through: Address): Promise<Times> {
  const lazy = uniqueImage("lazy/app", sizes);
  const elapsedMs = startClock();
  const plainPutMs = await pushLikeDocker(through, lazy);
  const aloneMs = elapsedMs();

  const eager = await pushUntilResident(regions, uniqueImage("eager/app", sizes), through);

  const held = uniqueImage("concern/app", sizes);
  const heldPutMs = await pushLikeDocker(through, held);
  await expectLocal(regions, [held]);
  await regions.watch.expectNotStored(lazy);
  return { aloneMs, ...eager, concernMs: heldPutMs - plainPutMs };
}
