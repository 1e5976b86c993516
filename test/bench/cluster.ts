/** What a cluster of real nodes without images costs: the time until all serve, and the processor time of an idle minute. */
import { pause, type ServerPool, withServerPool } from "./harness/contestants.ts";
import { cpuSeconds } from "./harness/processes.ts";
import { atMost, type Judgement, medianAtMost, medianOf } from "./harness/results.ts";

const LONE_STARTS = 5;
const START_RATIO_MAX = 1.5;
/** The disk reserve is written, and retention and the state audit begin, within this time of a start. */
const SETTLE_MS = 65_000;
const MINUTE_MS = 60_000;

export async function judgeFourNodes(): Promise<readonly Judgement[]> {
  return await withServerPool(async (pool) => [await judgeIdle(await pool.startCluster("node", 4), 0.6)]);
}

export async function judgeTwentyFourNodes(): Promise<readonly Judgement[]> {
  return await withServerPool(async (pool) => {
    const loneMs = await loneStartMs(pool);
    const startedMs = performance.now();
    const pids = await pool.startCluster("node", 24);
    const allMs = performance.now() - startedMs;
    console.log(`a lone node serves after ${loneMs.toFixed(0)} ms, all of 24 after ${allMs.toFixed(0)} ms`);
    return [
      atMost("24 nodes: start / sum of lone starts", allMs / (pids.length * loneMs), START_RATIO_MAX),
      await judgeIdle(pids, 1),
    ];
  });
}

/** The first start does not count, because it fills the cache of compiled sources. */
async function loneStartMs(pool: ServerPool): Promise<number> {
  const startsMs: number[] = [];
  for (let round = 0; round <= LONE_STARTS; round += 1) {
    const startedMs = performance.now();
    await pool.startCluster(`lone${round}`, 1);
    startsMs.push(performance.now() - startedMs);
    await pool.stop();
  }
  return medianOf(startsMs.slice(1));
}

async function judgeIdle(pids: readonly number[], secondsMax: number): Promise<Judgement> {
  await pause(SETTLE_MS);
  const spent = pids.map(async (pid) => {
    const before = await cpuSeconds(pid);
    await pause(MINUTE_MS);
    return (await cpuSeconds(pid)) - before;
  });
  return medianAtMost(`${pids.length} nodes: CPU of an idle minute, s`, await Promise.all(spent), secondsMax);
}
