/** Measures a collection cycle over many live images, and pulls beside it. IMAGES=n sets their number. */
import { join } from "node:path";
import process from "node:process";
import type { GcCluster } from "../../shared/api/gc.ts";
import { pause, type ServerPool, withServerPool } from "./harness/contestants.ts";
import { fillWithImages } from "./harness/fill-with-images.ts";
import { load } from "./harness/load.ts";
import { cpuSeconds, residentMiB } from "./harness/processes.ts";
import { atMost, type Judgement, medianOf } from "./harness/results.ts";

const IMAGES = Number(process.env["IMAGES"] ?? 100_000);
const SAMPLE_MS = 250;
const CONNECTIONS = 64;

export async function measureGc(): Promise<readonly Judgement[]> {
  const quarter = await withServerPool(async (pool) => await measure(pool, Math.ceil(IMAGES / 4)));
  const whole = await withServerPool(async (pool) => await measure(pool, IMAGES));
  return [
    atMost(`gc cycle over ${IMAGES} manifests, CPU s`, whole.seconds, 10),
    atMost("gc cycle MiB", whole.grownMiB, 64),
    atMost("gc CPU for 4 times the manifests", whole.seconds / quarter.seconds, 5),
    atMost("p99 of pulls during gc / quiet", whole.p99Ratio, 1.2),
  ];
}

async function measure(pool: ServerPool, images: number) {
  const data = join(pool.folder, "data");
  await fillWithImages(data, images);
  // The scrubber's work would be counted as the cycle's.
  const keys = {
    cluster: "lab",
    region: "us",
    data,
    gc: { enabled: true, grace: "1s", interval: "1h" },
    storage: { scrubPerSecond: 1 },
  };
  const { address, pid } = await pool.startNode("us-1", [], keys);
  const cycle = async (): Promise<void> => {
    const response = await fetch(`http://${address.host}:${address.port}/api/v1/gc/run`, { method: "POST" });
    const { nodes }: GcCluster = JSON.parse(await response.text());
    if (nodes[0]?.state !== "on") throw new Error(`no cycle: ${JSON.stringify(nodes)}`);
  };
  const pulls = {
    address,
    method: "GET",
    target: "/v2/bench/app0/manifests/v0",
    connections: CONNECTIONS,
    durationMs: SAMPLE_MS,
  } as const;
  const p99Ms = async (): Promise<number> => (await load(pulls)).p99Ms;
  await untilIdle(pid);

  const [secondsBefore, beforeMiB] = [await cpuSeconds(pid), await residentMiB(pid, "RssAnon")];
  const sizesMiB = await sampleDuring(
    cycle(),
    async () => await pause(SAMPLE_MS).then(async () => await residentMiB(pid, "RssAnon")),
  );
  const seconds = (await cpuSeconds(pid)) - secondsBefore;

  await sampleDuring(pause(1_000), p99Ms);
  const quiet = await sampleDuring(pause(2_000), p99Ms);
  const busy = await sampleDuring(Promise.race([cycle(), pause(4_000)]), p99Ms);
  return { seconds, grownMiB: Math.max(...sizesMiB) - beforeMiB, p99Ratio: medianOf(busy) / medianOf(quiet) };
}

/** A node reads all its metadata after its first start. */
async function untilIdle(pid: number): Promise<void> {
  for (let before = -1; (await cpuSeconds(pid)) - before > 0.05; await pause(1_000)) before = await cpuSeconds(pid);
}

async function sampleDuring(work: Promise<void>, sample: () => Promise<number>): Promise<readonly number[]> {
  const samples: number[] = [];
  const ended = new AbortController();
  const sampling = async (): Promise<void> => {
    while (!ended.signal.aborted) samples.push(await sample());
  };
  await Promise.all([sampling(), work.finally(() => ended.abort())]);
  return samples;
}
