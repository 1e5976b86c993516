/** The two main cases of a paced upload. `paced-upload.test.ts` has the others. */
import { expect, test } from "vitest";
import { manifestOf, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { MIB, uploading } from "./fast-client.ts";
import { blob, EAGER, tag } from "./placing.ts";

const wan = { bytesPerSecond: 2 * MIB };
const LAYER = blob("model", 48 * MIB);
/** What the layer needs on the link: four times the timeout. */
const LINK_MS = (1000 * LAYER.length) / wan.bytesPerSecond;

async function uploadUnderConcern() {
  const cluster = await SimCluster.start(["eu-1", "us-1"], { wan });
  await cluster.apply({ replication: [{ ...EAGER, writeConcern: { regions: 2, timeout: "6s" } }] });
  const { world } = cluster;
  const eu = cluster.at("eu-1");
  return { cluster, world, eu, startedMs: world.nowMs, uploaded: uploading(cluster, eu, LAYER, "one PATCH") };
}

test("a layer that needs longer on the link than the write concern's timeout is pushed as fast as the link allows", async () => {
  const { cluster, world, eu, startedMs, uploaded } = await uploadUnderConcern();

  await world.run(uploaded);
  await tag(eu, "app:v1", manifestOf([LAYER]));

  expect((world.nowMs - startedMs) / LINK_MS).toBeLessThan(1.1);
  expect(cluster.holders(LAYER)).toEqual(["eu-1", "us-1"]);
  expect(Math.round(cluster.wanBytes("eu", "us") / MIB)).toBe(48);
});

test("a paced upload waits 5 s for its only link if that stalls, and then goes on at full speed", async () => {
  const { cluster, world, eu, uploaded } = await uploadUnderConcern();
  await world.runFor(LINK_MS / 4);
  const stalledAtMs = world.nowMs;

  cluster.network.lay(eu.name, cluster.at("us-1").name, { messageBytesMax: 1_400 });
  await world.run(uploaded);

  expect(world.nowMs - stalledAtMs).toBeGreaterThan(4_000);
  expect(world.nowMs - stalledAtMs).toBeLessThan(7_000);
});
