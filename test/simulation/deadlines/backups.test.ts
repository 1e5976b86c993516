/** The command gives up on a node that is silent for a minute, however large the layers that it works on. */
import { expect, test } from "vitest";
import { SimDisk } from "../../../cluster-sim/ports/sim-disk.ts";
import { detach } from "../../../nodes/cluster/runtime/deadline.ts";
import type { BlobStore } from "../../../nodes/ports/blob-store.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { LAZY } from "../placement/placing.ts";
import { LAYER, upstreamLayer } from "./waits.ts";

const SILENCE_MS_MAX = 60_000;

test("a backup does not wait for a layer that takes an hour to reach the bucket", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const [{ world }, eu, us] = [cluster, cluster.at("eu-1"), cluster.at("us-1")];
  const objects = new SimDisk();
  const putAtOnce = objects.put;
  const put: BlobStore["put"] = async (digest, staging) => {
    if (digest === digestOf(LAYER)) await world.delay(3_600_000);
    await putAtOnce(digest, staging);
  };
  await us.stop();
  await us.start({ ports: { blobStore: Object.assign(objects, { isRemote: true, put }) } });
  await cluster.apply({ replication: [LAZY] });
  await eu.push("app", LAYER);
  await world.runFor(5_000);
  detach(us.pulling("app", LAYER));
  await world.runFor(5_000);
  const startedMs = world.nowMs;

  await us.run(async ({ backups }) => await backups.metadata((await backups.begin()).id, SIGNAL));

  expect(world.nowMs - startedMs).toBeLessThan(SILENCE_MS_MAX);
});

test("a backup gets a layer of an upstream while its long download runs", async () => {
  const { world, at } = await upstreamLayer(4);
  const startedMs = world.nowMs;

  const blob = await at.run(
    async ({ backups }) => await backups.blob((await backups.begin()).id, digestOf(LAYER), SIGNAL),
  );

  expect(world.nowMs - startedMs).toBeLessThan(SILENCE_MS_MAX);
  const reading = Array.fromAsync(blob.read({ start: 0, end: blob.size }, SIGNAL), (chunk) => Buffer.from(chunk));
  expect(digestOf(Buffer.concat(await world.run(reading)))).toBe(digestOf(LAYER));
});
