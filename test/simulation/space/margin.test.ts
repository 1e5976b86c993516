import { expect, test } from "vitest";
import { COPY_FREE_BYTES_MIN } from "../../../nodes/storage/blobs/reservation.ts";
import { UPLOAD_FREE_BYTES_MIN } from "../../../shared/limits.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { manifestOf, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { LAZY } from "../placement/placing.ts";
import { APP, pullManifest, startCache } from "../upstreams/cached-image.ts";
import { layer, leaveFree, MB, Uploader } from "./uploader.ts";

const DISK_FULL = { status: 503, message: expect.stringMatching(/^disk full/) };

function stating(blob: Buffer, size: number): Buffer {
  return Buffer.from(manifestOf([blob]).toString().replace(`"size":${blob.length}`, `"size":${size}`));
}

async function nearlyFull(spareBytes: number, names = ["eu-1"]) {
  const cluster = await SimCluster.start(names, { tunables: { blobInlineBytesMax: 16_384 } });
  await cluster.world.runFor(20_000);
  const eu = cluster.at("eu-1");
  leaveFree(eu, UPLOAD_FREE_BYTES_MIN + spareBytes);
  return { cluster, eu, client: new Uploader(cluster, "eu-1", "app") };
}

test.each<[string, (client: Uploader) => Promise<unknown>]>([
  ["in one request without a length", async (client) => await client.whole(layer("a", 3))],
  ["in one request that understates its length", async (client) => await client.whole(layer("a", 3), 1)],
  [
    "in many small requests",
    async (client) => {
      const id = await client.begin(layer("a", 0.5));
      for (let sent = 0; sent < 5; sent += 1) await client.append(id, layer("a", 0.5));
    },
  ],
  [
    "in many uploads at once",
    async (client) => await Promise.all(["a", "b", "c", "d", "e", "f"].map((c) => client.whole(layer(c, 1)))),
  ],
  [
    "in sessions that each hold a few bytes",
    async (client) => {
      for (let sent = 0; sent < 300; sent += 1) await client.begin(layer("a", 0.01));
    },
  ],
])("bytes that arrive %s leave the disk's margin free", async (_, send) => {
  const { cluster, eu, client } = await nearlyFull(2 * MB);

  await expect(cluster.world.run(send(client))).rejects.toMatchObject(DISK_FULL);
  await cluster.world.runFor(100);

  expect(Math.min(client.freeBytesMin, eu.disk.reserve.freeBytes())).toBeGreaterThanOrEqual(UPLOAD_FREE_BYTES_MIN);
});

test("an upload that just fits is accepted", async () => {
  const { cluster, client } = await nearlyFull(2 * MB);

  await cluster.world.run(client.inChunks(layer("a", 2)));

  expect(cluster.holders(layer("a", 2))).toEqual(["eu-1"]);
});

test("a large manifest needs room as a blob does, while a small one still completes its push", async () => {
  const { eu } = await nearlyFull(MB);
  const config = Buffer.from("{}");
  await eu.upload("app", config);

  await expect(eu.putManifest("app", manifestOf([config], "x".repeat(2 * MB)))).rejects.toMatchObject(DISK_FULL);
  leaveFree(eu, UPLOAD_FREE_BYTES_MIN / 2);
  await eu.putManifest("app", manifestOf([config]));
});

test("lazy pulls that each fit, but not together, leave the margin free", async () => {
  const { cluster, eu } = await nearlyFull(3 * MB, ["eu-1", "us-1"]);
  await cluster.apply({ replication: [LAZY] });
  const layers = ["a", "b", "c", "d"].map((name) => layer(name, 2));
  await cluster.at("us-1").push("app", ...layers);
  cluster.network.set(cluster.at("us-1").name, eu.name, { latencyMs: 50, bytesPerSecond: 10 * MB });

  const pulls = await cluster.world.run(Promise.allSettled(layers.map(async (one) => await eu.pulling("app", one))));

  expect(pulls.map(({ status }) => status)).toEqual(layers.map(() => "fulfilled"));
  expect(eu.telemetry.read("meridian_blob_fetches_total", { result: "failed" })).toBe(3);
  expect(eu.disk.reserve.freeBytes()).toBeGreaterThanOrEqual(UPLOAD_FREE_BYTES_MIN);
});

test("a layer from an upstream leaves the margin free, and its manifest cannot understate it", async () => {
  const { cluster, hub } = await startCache(["eu-1"]);
  const [eu, blob] = [cluster.at("eu-1"), layer("a", 3)];
  hub.publish("app:v1", stating(blob, MB), [blob]);
  leaveFree(eu, UPLOAD_FREE_BYTES_MIN + 2 * MB);
  await pullManifest(eu);
  await expect(eu.pull(APP, blob)).rejects.toMatchObject({ code: "UNAVAILABLE" });
  await eu.deleteManifest(APP, digestOf(stating(blob, MB)));
  hub.publish("app:v1", manifestOf([blob]), [blob]);
  await cluster.world.runFor(5 * 60_000);
  await pullManifest(eu);

  await eu.pull(APP, blob);

  expect(eu.disk.reserve.freeBytes()).toBeGreaterThanOrEqual(UPLOAD_FREE_BYTES_MIN);
  expect(cluster.holders(blob)).toEqual([]);
});

test.each([
  ["understates", 1, 2 * MB, []],
  ["overstates", 2 ** 50, 4 * MB, ["eu-1"]],
])("a copy goes by the real size of a layer that its manifest %s", async (_, stated, spareBytes, copies) => {
  const { cluster, eu } = await nearlyFull(0, ["eu-1", "us-1"]);
  const [us, blob] = [cluster.at("us-1"), layer("a", 3)];
  await us.upload("app", blob);
  await cluster.world.runFor(1_000);
  leaveFree(eu, COPY_FREE_BYTES_MIN + spareBytes);

  await us.putManifest("app", stating(blob, stated));
  await cluster.world.runFor(60_000);

  expect(cluster.holders(blob)).toEqual([...copies, "us-1"]);
});
