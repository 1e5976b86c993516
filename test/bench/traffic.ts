/** Times the traffic report for repositories (REPOSITORIES=n) that were each pulled on each of 90 days, at a peer. */
import { join } from "node:path";
import { openDataDirectory } from "../../nodes/platform/data-directory/data-directory.ts";
import { addChecksum } from "../../nodes/storage/schema/envelope.ts";
import * as keys from "../../nodes/storage/schema/keys.ts";
import { TRAFFIC_DAYS_MAX, type TrafficJson } from "../../shared/api/traffic.ts";
import { dayOf, encodeDays, zeroCounts } from "../../shared/cluster/traffic-counts.ts";
import { parseRepositoryName } from "../../shared/oci/reference.ts";
import { eventually } from "../support/eventually.ts";
import { Recorded } from "../support/simulated/pulling-node.ts";
import { withServerPool } from "./harness/contestants.ts";
import { fillWithImages } from "./harness/fill-with-images.ts";
import { atMost, type Judgement, medianOf } from "./harness/results.ts";
import { positive } from "./harness/variables.ts";

const REPOSITORIES = positive("REPOSITORIES", 10_000);
const ROUNDS = positive("ROUNDS", 5);
const FIRST_START_MS_MAX = 300_000;

export async function judgeTrafficReport(): Promise<readonly Judgement[]> {
  return await withServerPool(async (pool) => {
    const data = join(pool.folder, "data");
    await fillWithImages(data, REPOSITORIES, { repositories: REPOSITORIES });
    await fillWithTraffic(data, REPOSITORIES);
    const us = await pool.startNode("us-1", [], { cluster: "lab", region: "us", data });
    const eu = await pool.startNode("eu-1", [us.peer], { cluster: "lab", region: "eu" });
    const read = async (path: string): Promise<string> =>
      await (await fetch(`http://${eu.address.host}:${eu.address.port}/api/v1/${path}`)).text();
    // A new node answers 503 until it has caught up.
    await eventually(async () => (await read("traffic?since=1d")).includes('"unanswered":[]'), FIRST_START_MS_MAX);
    await eventually(async () => !(await read("cluster")).includes('"state":"busy"'), FIRST_START_MS_MAX);

    const reportMs = async (days: number): Promise<number> => {
      const startedMs = performance.now();
      const { total }: TrafficJson = JSON.parse(await read(`traffic?since=${days}d`));
      if (total.pulls !== days * REPOSITORIES) throw new Error(`${total.pulls} pulls were reported for ${days} days`);
      return performance.now() - startedMs;
    };
    const times = await Array.fromAsync({ length: ROUNDS }, async () => await reportMs(7));
    console.log(`a report on ${TRAFFIC_DAYS_MAX} days takes ${(await reportMs(TRAFFIC_DAYS_MAX)).toFixed(0)} ms`);
    return [atMost(`traffic of 7 days with ${REPOSITORIES} repositories, ms`, medianOf(times), 1_000)];
  });
}

/** Records a pull of each of the first `repositories` on each day that the report can show. */
export async function fillWithTraffic(data: string, repositories: number): Promise<void> {
  const { kv, close } = await openDataDirectory(data, new Recorded());
  const counts = { ...zeroCounts(), pulls: 1, servedBytes: 1e9, localBytes: 1e9, inAdvanceBytes: 1e8 };
  const row = encodeDays(
    Array.from({ length: TRAFFIC_DAYS_MAX }, (_, ago) => [dayOf(Date.now()) - ago, counts] as const),
  );
  const writes = Array.from({ length: repositories }, (_, index) => {
    const key = keys.bytesOf(keys.TRAFFIC.row(parseRepositoryName(`bench/app${index}`)));
    return { kind: "put", key, value: addChecksum(key, row) } as const;
  });
  while (writes.length > 0) await kv.commit(writes.splice(0, 500));
  await close();
}
