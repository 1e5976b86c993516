/** A changed layer on its way to an edge: the bytes on the link, the time at 2 Mbit/s, and the memory at both ends. */
import { LinkDirection } from "../../../cluster-sim/lab/link-direction.ts";
import { LinkProxy } from "../../../cluster-sim/lab/link-proxy.ts";
import { deltaResults } from "../../support/upstreams/delta-results.ts";
import { untilResident } from "../edge.ts";
import { type StartedNode, withServerPool } from "../harness/contestants.ts";
import { peakMiB, residentMiB } from "../harness/processes.ts";
import { atLeast, atMost, figure, type Judgement, spreadOf } from "../harness/results.ts";
import { positive } from "../harness/variables.ts";
import { type Blob, uniqueConfig, uniqueManifest } from "../pushes.ts";
import { pushLikeDocker } from "../wan/images.ts";
import { MBIT_BYTES } from "../wan/link.ts";
import { inRounds, timed } from "../wan/rounds.ts";
import { addLineToGoServer, type Change, enlarged, upgradeNpmPackage } from "./layers.ts";

const MB = 1_000_000;
const REPOSITORY = "bench/app";
const THIN = { latency: { latencyMs: 20, jitterMs: 0 }, bandwidth: { bytesPerSecond: 2 * MBIT_BYTES } };
const GIVE_UP_MS = 3_600_000;
const SAMPLE_MS = 20;
const SENT_PERCENT_MAX = 4.5;
const SPEEDUP_MIN = 8;
const GROWTH_MIB_MAX = 150;

type Pair = {
  readonly hub: StartedNode;
  readonly edge: StartedNode;
  readonly toHub: LinkDirection;
  readonly toEdge: LinkDirection;
  /** Pushes the changed layer. Returns the ms from the answer to the manifest's PUT until the edge has it. */
  readonly release: () => Promise<number>;
};

export async function judgeNpmDelta(): Promise<readonly Judgement[]> {
  return [await judgeBytes("delta-bytes-npm", await build(upgradeNpmPackage))];
}

export async function judgeGoDelta(): Promise<readonly Judgement[]> {
  return [await judgeBytes("delta-bytes-go", await build(addLineToGoServer))];
}

/** Each measurement has a new hub, so the time includes computing the delta. */
export async function judgeDeltaTime(): Promise<readonly Judgement[]> {
  const change = enlarged(await build(upgradeNpmPackage), positive("DELTA_TIME_MB", 100) * MB);
  const residentMs = async (deltas: boolean): Promise<number> =>
    await withBaseAtEdge(change, { deltas }, async ({ toHub, toEdge, release }) => {
      for (const direction of [toHub, toEdge]) direction.poison(THIN);
      return await release();
    });
  const rounds = await inRounds(async () => ({ deltaMs: await residentMs(true), wholeMs: await residentMs(false) }));
  const speedup = spreadOf(rounds.map(({ deltaMs, wholeMs }) => wholeMs / deltaMs));
  return [atLeast(`delta-time, times sooner that ${sizeOf(change)} are resident at 2 Mbit/s`, speedup, SPEEDUP_MIN)];
}

/** It is the first delta of both nodes, so the growth includes their worker threads. */
export async function judgeDeltaMemory(): Promise<readonly Judgement[]> {
  const change = enlarged(await build(upgradeNpmPackage), positive("DELTA_MEMORY_MB", 1_000) * MB);
  return await withBaseAtEdge(change, { deltas: true }, async ({ hub, edge, release }) => {
    const nodes = await Array.fromAsync([hub, edge], async (node) => ({
      ...node,
      before: await residentMiB(node.pid),
    }));
    const released = release();
    return await Promise.all(
      nodes.map(async ({ name, pid, before }) => {
        const label = `delta-memory, MiB for ${sizeOf(change)} at the ${name}, above its ${figure(before)}`;
        return atMost(label, (await peakMiB(pid, released, SAMPLE_MS)) - before, GROWTH_MIB_MAX);
      }),
    );
  });
}

async function judgeBytes(cell: string, change: Change): Promise<Judgement> {
  return await withBaseAtEdge(change, { deltas: true }, async ({ toEdge, release }) => {
    const before = toEdge.sentBytes;
    await release();
    const percent = (100 * (toEdge.sentBytes - before)) / change.layer.size;
    return atMost(`${cell}, percent of ${sizeOf(change)} that cross the link`, percent, SENT_PERCENT_MAX);
  });
}

/** The base arrives over an unlimited link. @throws if deltas are on, but the edge has downloaded the whole layer. */
async function withBaseAtEdge<Result>(
  change: Change,
  { deltas }: { readonly deltas: boolean },
  measure: (pair: Pair) => Promise<Result>,
): Promise<Result> {
  return await withServerPool(async (pool) => {
    await using cleanup = new AsyncDisposableStack();
    const hub = await pool.startNode("hub");
    const [toHub, toEdge] = [new LinkDirection({}), new LinkDirection({})];
    const proxy = await LinkProxy.listen({ target: hub.address, upstream: toHub, downstream: toEdge });
    cleanup.defer(async () => await proxy.close());
    const edge = await pool.startNode("edge", [], { follow: { url: `http://${proxy.address}`, deltas } });
    const publish = async (layer: Blob): Promise<number> => {
      const config = uniqueConfig();
      const image = { repository: REPOSITORY, config, layers: [layer], ...uniqueManifest(config, layer) };
      await pushLikeDocker(hub.address, image);
      return await timed(async () => await untilResident(edge, `${REPOSITORY}:${image.tag}`, GIVE_UP_MS));
    };
    await publish(change.base);

    const result = await measure({ hub, edge, toHub, toEdge, release: async () => await publish(change.layer) });
    const attempts = await deltaResults(edge.ops);
    if (deltas && attempts["rebuilt"] !== 1) throw new Error(`no layer was rebuilt: ${JSON.stringify(attempts)}`);
    return result;
  });
}

async function build(change: (folder: string) => Promise<Change>): Promise<Change> {
  return await withServerPool(async ({ folder }) => await change(folder));
}

function sizeOf({ layer }: Change): string {
  return `${figure(layer.size / MB)} MB`;
}
