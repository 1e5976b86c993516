/** What `replication` and `status` show while a layer is copied. Both are asked in the region that sends it. */
import { expect, test } from "vitest";
import { FAILURE_SHOWN_MS } from "../../../nodes/cluster/transfer/single/transfer-progress.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, censusAt, EAGER, LAZY, push } from "./placing.ts";

const RATE = 50_000;
const LAYER = blob("model", 6_000_000);

async function stateInUs(member: Member) {
  const { regions } = await member.run(
    async ({ clusterView }) =>
      await clusterView.replication(parseRepositoryName("model"), parseReference("v1"), SIGNAL),
  );
  return regions.find(({ region }) => region === "us");
}

/** Returns a cluster in which us has been copying the layer from eu for 30 s. */
async function startCopy(names = ["eu-1", "us-1"]): Promise<SimCluster> {
  const cluster = await SimCluster.start(names);
  await cluster.apply({ replication: [LAZY] });
  await push(cluster.at("eu-1"), "model:v1", LAYER);
  const replication = [{ ...EAGER, regions: { us: "eager" as const }, minRegions: 1 }];
  await cluster.apply({ replication, bandwidth: [{ from: "eu", to: "us", limit: `${RATE}B/s` }] });
  await cluster.world.runFor(30_000);
  return cluster;
}

test("the bytes left shrink within one layer, and the time left is what the copy then takes", async () => {
  const cluster = await startCopy();
  const eu = cluster.at("eu-1");

  const early = await stateInUs(eu);
  const { tally } = await censusAt(eu);

  expect(early).toMatchObject({ level: "pullable", bytesMissing: LAYER.length, why: "it is being copied" });
  for (const progress of [early?.progress, tally.progress]) {
    expect((progress?.bytesLeft ?? 0) / (LAYER.length - 30 * RATE)).toBeCloseTo(1, 1);
    expect((progress?.bytesPerSecond ?? 0) / RATE).toBeCloseTo(1, 0);
  }
  expect(tally.pendingBytes(cluster.at("us-1").name)).toBe(tally.progress?.bytesLeft);
  const msLeft = early?.progress?.msLeft ?? 0;
  await cluster.world.runFor(0.8 * msLeft);
  expect((await stateInUs(eu))?.progress?.bytesLeft).toBeLessThan(LAYER.length / 4);
  await cluster.world.runFor(0.4 * msLeft);
  expect(await stateInUs(eu)).toMatchObject({ level: "resident" });
  expect([(await stateInUs(eu))?.progress, (await censusAt(eu)).tally.progress]).toEqual([undefined, undefined]);
});

test("a copy whose holder is down keeps its bytes, has no time left, and says why until it goes on", async () => {
  const cluster = await startCopy(["eu-1", "us-1", "ap-1"]);
  const [eu, ap] = [cluster.at("eu-1"), cluster.at("ap-1")];
  const before = (await stateInUs(ap))?.progress?.bytesLeft;

  await eu.crash();
  await cluster.world.runFor(2 * FAILURE_SHOWN_MS);

  const stalled = await stateInUs(ap);
  expect(stalled?.why).toMatch(/on no node that us-1 can reach/);
  expect(stalled?.progress).toEqual({ bytesLeft: expect.any(Number), bytesPerSecond: 0 });
  expect(stalled?.progress?.bytesLeft).toBeLessThanOrEqual(before ?? 0);
  const { tally } = await censusAt(ap);
  expect(tally.progress).toEqual(stalled?.progress);
  expect(tally.stalled).toEqual([
    { node: "us-1", repo: "model", reason: expect.stringMatching(/^could not fetch a layer: known/) },
  ]);

  await eu.start();
  await cluster.world.runFor(30_000);
  expect(await stateInUs(ap)).toMatchObject({ why: "it is being copied", progress: { msLeft: expect.any(Number) } });
  expect((await censusAt(ap)).tally.stalled).toEqual([]);
});
