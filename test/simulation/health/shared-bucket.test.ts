/** Pulls at eu-1 while the bucket fails at a peer too. That peer still says that it has the layer. */
import { expect, test } from "vitest";
import type { DiskCache } from "../../../nodes/ports/disk-cache.ts";
import { inMemory } from "../../../nodes/storage/blobs/blob-cache.ts";
import { BlobStoreUnavailableError } from "../../../shared/disk-errors.ts";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";
import { FaultyPorts } from "./faulty-ports.ts";
import { failingAt, layerOf, pull, push } from "./two-nodes.ts";

const LAYER = layerOf("layer");
const RANGE = { start: 7, end: 99 };
const DOWN = new BlobStoreUnavailableError("S3 get failed");
const isOpening = (method: string): boolean => method === "BlobStore.open";

/** All nodes have the layer. eu-1 and eu-2 keep it in a bucket, and the `others` on their disks. */
async function withLayer(others: readonly string[] = []) {
  const cluster = SimCluster.unstarted(["eu-1", "eu-2", ...others]);
  const { world, network } = cluster;
  const [eu, own, peers] = [cluster.at("eu-1"), new FaultyPorts(), new FaultyPorts()];
  const cache = { hasLayer: false };
  const ports = await own.open(world, eu, "bucket");
  const open: DiskCache["open"] = async () => (cache.hasLayer ? inMemory(LAYER) : undefined);
  await eu.start({ ports: { ...ports, diskCache: ports.diskCache && { ...ports.diskCache, open } } });
  await cluster.at("eu-2").start({ ports: await peers.open(world, cluster.at("eu-2"), "bucket") });
  for (const name of others) {
    network.set(cluster.at(name).name, eu.name, { latencyMs: 50 });
    await cluster.at(name).start();
  }
  await world.runFor(3_000);
  for (const member of cluster.members) await world.run(push(member, LAYER));
  await world.runFor(3_000);
  peers.fail(isOpening, DOWN);
  return { world, eu, own, cache };
}

test("a layer in the disk cache is served from there", async () => {
  const { world, eu, own, cache } = await withLayer(["us-1"]);
  own.fail(isOpening, DOWN);
  await world.run(pull(eu, LAYER));
  await world.runFor(3_000);
  expect(await failingAt(eu, eu)).toMatchObject([{ operation: "read-layer" }]);

  cache.hasLayer = true;

  expect([await world.run(pull(eu, LAYER)), await world.run(pull(eu, LAYER, RANGE))]).toEqual(["local", "local"]);
});

test("a layer that no node can read is refused at once, with the bucket's error", async () => {
  const { world, eu, own } = await withLayer();
  own.fail(isOpening, DOWN);
  const beganMs = world.nowMs;

  await expect(world.run(pull(eu, LAYER))).rejects.toThrow(DOWN.message);
  expect(world.nowMs - beganMs).toBeLessThan(1_000);
});

test("a copy that is only slow is served", async () => {
  const { world, eu, own } = await withLayer();
  world.after(4_000, own.hang(isOpening));

  expect(await world.run(pull(eu, LAYER))).toBe("local");
});

test("a range comes from a more distant node that can read the layer", async () => {
  const { world, eu, own } = await withLayer(["us-1"]);
  own.fail(isOpening, DOWN);

  expect(await world.run(pull(eu, LAYER, RANGE))).toBe("peer:us");
});
