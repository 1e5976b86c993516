/** What write concern adds to the push of an image with twelve layers, in round trips. */
import { expect, test } from "vitest";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { BLOB_INLINE_BYTES_MAX } from "../../../shared/limits.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, EAGER, tag } from "./placing.ts";

const ROUND_TRIP_MS = 80;
const LINK_BYTES_PER_SECOND = 50 * 1024 * 1024;
const LAYERS_KB = [3_000, 1, 2_000, 20, 12_000, 300, 1_500, 4, 1_000, 500, 200, 100];
const CHUNK_BYTES = 64 * 1024;
/** dockerd's default for `max-concurrent-uploads`. */
const DOCKER_UPLOADS = 5;
const repo = parseRepositoryName("app");

/** Pushes as docker does. Returns the round trips of the last request, and how often the bytes crossed the link. */
async function push(config: Buffer, layers: readonly Buffer[], clientBytesPerSecond: number) {
  const wan = { latencyMs: ROUND_TRIP_MS / 2, bytesPerSecond: LINK_BYTES_PER_SECOND };
  const tunables = { blobInlineBytesMax: BLOB_INLINE_BYTES_MAX };
  const cluster = await SimCluster.start(["eu-1", "us-1"], { wan, tunables });
  await cluster.apply({ replication: [{ ...EAGER, writeConcern: { regions: 2, timeout: "60s", onTimeout: "fail" } }] });
  const [eu, us, { world }] = [cluster.at("eu-1"), cluster.at("us-1"), cluster];
  let freeAtMs = 0;
  async function* paced(bytes: Buffer): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
      const chunk = bytes.subarray(at, at + CHUNK_BYTES);
      freeAtMs = Math.max(freeAtMs, world.nowMs) + (1000 * chunk.length) / clientBytesPerSecond;
      await world.delay(freeAtMs - world.nowMs);
      yield chunk;
    }
  }
  await eu.run(async ({ uploads }) => {
    const upload = async (bytes: Buffer): Promise<void> => {
      const { id } = await uploads.start(repo, "test");
      const request = { repo, id, range: undefined, signal: SIGNAL };
      await uploads.append({ ...request, body: paced(bytes) });
      await uploads.finish({ ...request, digest: digestOf(bytes), actor: "test", body: paced(Buffer.alloc(0)) });
    };
    await forEachConcurrently(layers, DOCKER_UPLOADS, upload);
    await upload(config);
  });

  const [blobs, startedMs] = [[config, ...layers], world.nowMs];
  await tag(eu, "app:v1", manifestOf(blobs));
  const roundTrips = (world.nowMs - startedMs) / ROUND_TRIP_MS;
  expect(blobs.filter((one) => us.kv.peek(keys.bytesOf(keys.BLOBS.row(digestOf(one)))) === undefined)).toHaveLength(0);
  return { roundTrips, crossings: cluster.wanBytes("eu", "us") / Buffer.concat(blobs).length };
}

// Bytes are pulled, so a link that has no time to spare needs one round trip to begin, and the confirmation another.
test.for([
  { client: "as fast as the link", speed: 1, scale: 1, most: 2.3 },
  { client: "slower than the link", speed: 0.1, scale: 0.1, most: 1.1 },
  { client: "that is done before a copy can begin", speed: 20, scale: 0.01, most: 2.2 },
])("a client $client waits for less than $most round trips", async ({ speed, scale, most }) => {
  const layers = LAYERS_KB.map((size, index) => blob(`layer ${index}`, 1000 * Math.ceil(scale * size)));

  const { roundTrips, crossings } = await push(blob("config"), layers, speed * LINK_BYTES_PER_SECOND);

  expect(roundTrips).toBeLessThan(most);
  // A small layer whose batch is overdue on the full link is asked for again.
  expect(crossings).toBeCloseTo(1, 1);
});
