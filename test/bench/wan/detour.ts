/** ap pulls from eu through us, while the link between eu and ap is cut. On the lab's proxies, which join three sites. */
import { type Lab, startLab } from "../../../cluster-sim/lab/lab.ts";
import { isMeshedWithin } from "../../../cluster-sim/lab/mesh.ts";
import { RegionClient } from "../../support/clients/region-client.ts";
import { eventually, WAIT_MS_MAX } from "../../support/eventually.ts";
import { TestAuthority } from "../../support/fixtures/certificates.ts";
import { applyPolicy, LAZY_POLICY } from "../../support/fixtures/lazy-policy.ts";
import { THIS_MACHINE } from "../../support/wan/wan-link.ts";
import { withServerPool } from "../harness/contestants.ts";
import { atLeast, medianAtMost, spreadOf, type WanResult } from "../harness/results.ts";
import { pullWithCurl } from "./curl-pull.ts";
import { type Image, pushLikeDocker, uniqueImage } from "./images.ts";
import { addressOf, MBIT_BYTES, MIB, scaled } from "./link.ts";
import { figuresOf, inRounds, startClock } from "./rounds.ts";
import { GIVE_UP_MS } from "./store-watch.ts";
import { expectMutualTls } from "./two-regions.ts";

const FIRST_LEG_MBIT = 200;
const SECOND_LEG_MBIT = 100;
const FIRST_BYTE_SECONDS_MAX = 5;
const LEG_SHARE_MIN = 0.7;

type Times = Readonly<Record<"firstLegMs" | "secondLegMs" | "firstByteMs" | "detourMs", number>>;

export async function measureDetour(): Promise<WanResult> {
  const bytes = scaled(96 * MIB);
  const rounds = await withServerPool(async ({ folder }) => {
    const authority = await TestAuthority.create(folder, [THIS_MACHINE.host]);
    const lab = await startLab({ configure: async (name) => ({ peers: (await authority.configure(name)).peers }) });
    try {
      for (const { peer } of lab.nodes) await expectMutualTls(peer, authority);
      await applyPolicy(lab.node("eu").registry, LAZY_POLICY);
      await lab.slow("eu", "us", { bytesPerSecond: FIRST_LEG_MBIT * MBIT_BYTES });
      await lab.slow("us", "ap", { bytesPerSecond: SECOND_LEG_MBIT * MBIT_BYTES });
      return await inRounds(async () => await measureRound(lab, bytes));
    } finally {
      await lab.stop();
    }
  });

  const mbitOf = (tookMs: number): number => (1000 * bytes) / tookMs / MBIT_BYTES;
  const seconds = rounds.map(({ firstByteMs }) => firstByteMs / 1000);
  const shares = rounds.map(({ firstLegMs, secondLegMs, detourMs }) => Math.max(firstLegMs, secondLegMs) / detourMs);
  return {
    cell: "wan-detour",
    about: `a layer of ${bytes / MIB} MiB, legs of ${FIRST_LEG_MBIT} and ${SECOND_LEG_MBIT} Mbit/s, the lab's proxy`,
    rounds: rounds.length,
    figures: figuresOf(rounds, {
      "from eu to us, Mbit/s": ({ firstLegMs }) => mbitOf(firstLegMs),
      "from us to ap, Mbit/s": ({ secondLegMs }) => mbitOf(secondLegMs),
      "from eu through us to ap, Mbit/s": ({ detourMs }) => mbitOf(detourMs),
    }),
    against: [],
    judgements: [
      medianAtMost("wan-detour, seconds from the cut to the first byte", seconds, FIRST_BYTE_SECONDS_MAX),
      atLeast("wan-detour to a pull over its slower leg", spreadOf(shares), LEG_SHARE_MIN),
    ],
  };
}

async function measureRound(lab: Lab, bytes: number): Promise<Times> {
  const [us, ap] = [lab.node("us").registry, lab.node("ap").registry];
  const firstLegMs = await pullWithCurl(THIS_MACHINE, us, await pushTo(lab, "eu", bytes));
  const secondLegMs = await pullWithCurl(THIS_MACHINE, ap, await pushTo(lab, "us", bytes));
  const [first, second] = [await pushTo(lab, "eu", 8 * MIB), await pushTo(lab, "eu", bytes)];
  if (!(await isMeshedWithin(lab.nodes, WAIT_MS_MAX))) throw new Error("the nodes do not reach each other");

  await lab.cut("eu", "ap");
  const firstByteMs = await timeFirstByte(ap, first);
  const detourMs = await pullWithCurl(THIS_MACHINE, ap, second);
  await lab.heal("eu", "ap");
  return { firstLegMs, secondLegMs, firstByteMs, detourMs };
}

/** Resolves when every node serves the tag. */
async function pushTo(lab: Lab, region: string, bytes: number): Promise<Image> {
  const image = uniqueImage("lazy/app", [bytes]);
  await pushLikeDocker(addressOf(lab.node(region).registry), image);
  for (const node of lab.nodes) {
    await eventually(async () => (await new RegionClient(node).digestOf(image.repository, image.tag)) !== undefined);
  }
  return image;
}

/** Asks once, and reads the layer to its end. */
async function timeFirstByte(registry: string, { repository, layers }: Image): Promise<number> {
  const elapsedMs = startClock();
  const url = `http://${registry}/v2/${repository}/blobs/${layers[0]?.digest}`;
  const response = await fetch(url, { signal: AbortSignal.timeout(GIVE_UP_MS) });
  if (!response.ok || response.body === null) throw new Error(`no detour: ${response.status} ${await response.text()}`);
  return Math.min(...(await Array.fromAsync(response.body, elapsedMs)));
}
