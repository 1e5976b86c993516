import { expect, test } from "vitest";
import { BLOB_FETCHES_MAX } from "../../../nodes/cluster/transfer/transfer-scheduler.ts";
import { BATCHED_BLOB_BYTES_MAX } from "../../../shared/limits.ts";
import { manifestOf } from "../../support/simulated/sim-cluster.ts";
import { blob, EAGER, LAZY, SETTLE_MS } from "../placement/placing.ts";
import { APP, BLOBS, HUB, pullingImage, pullManifest, startCache } from "./cached-image.ts";

const OTHER = { prefix: "other", url: "http://127.0.0.1:2" };

test("clients that wait for a slow upstream hold up neither a pushed image nor another upstream", async () => {
  const { cluster, hub } = await startCache(["eu-1", "us-1"]);
  const { world } = cluster;
  const eu = cluster.at("eu-1");
  await cluster.apply({ upstreams: [HUB, OTHER], replication: [LAZY] });
  cluster.upstreams.at(OTHER.url).publish("app:v1", manifestOf(BLOBS), BLOBS);
  const pushed = blob("pushed", 100_000);
  await cluster.at("us-1").push("mine", pushed);
  const layers = Array.from({ length: BLOB_FETCHES_MAX }, (_, at) => blob(`layer ${at}`, 100_000));
  hub.publish("app:v1", manifestOf(layers), layers);
  hub.bytesPerMs = 5;
  await pullManifest(eu);
  const slow = Promise.all(layers.map(async (bytes) => await eu.pulling(APP, bytes)));
  await world.runFor(1_000);
  const startedMs = world.nowMs;

  await world.run(Promise.all([eu.pulling("mine", pushed), pullingImage(eu, "other/app")]));

  expect(world.nowMs - startedMs).toBeLessThan(2_000);
  await world.run(slow);
});

test("copies that wait for a slow upstream hold up no copy of a pushed image", async () => {
  const { cluster, hub } = await startCache(["eu-1", "us-1"], EAGER);
  const eu = cluster.at("eu-1");
  const large = (name: string): Buffer => blob(name, BATCHED_BLOB_BYTES_MAX + 1);
  const layers = Array.from({ length: 8 }, (_, at) => large(`layer ${at}`));
  const pushed = large("pushed");
  // An upload that waits for its manifest is copied apart from images, so this one must not be.
  await cluster.apply({ upstreams: [HUB], replication: [{ match: "drafts", minRegions: 1 }, EAGER] });
  await eu.push("drafts", pushed);
  hub.publish("app:v1", manifestOf(layers), layers);
  hub.bytesPerMs = 10;
  await pullManifest(eu);
  await cluster.world.runFor(1_000);

  await eu.mount("mine", "drafts", pushed);
  await eu.putManifest("mine", manifestOf([pushed]));
  await cluster.world.runFor(SETTLE_MS);

  expect(cluster.holders(pushed)).toEqual(["eu-1", "us-1"]);
});
