/** A push to eu under a write concern, while the node in us that copies its layers is slow or cannot store them. */
import { describe, expect, test } from "vitest";
import { SimDisk } from "../../../cluster-sim/ports/sim-disk.ts";
import type { BlobStore } from "../../../nodes/ports/blob-store.ts";
import { RESPONSE_DEADLINE_MS, UPLOAD_PACED_BYTES_PER_SECOND_MIN } from "../../../shared/limits.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { manifestOf, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { MIB, type Style, uploading } from "./fast-client.ts";
import { blob, EAGER, LAZY, THREE, tag } from "./placing.ts";

const LAYER_BYTES = 32 * MIB;
const STYLES: Style[] = ["one PUT", "one PATCH"];
const wan = { bytesPerSecond: 16 * MIB };
/** What a layer needs on the link, and a few round trips. */
const LINK_MS = (1000 * LAYER_BYTES) / wan.bytesPerSecond + 300;
/** What an upload takes when nothing slows it. */
const UNPACED_MS = 500;
const STALL_MS = 5_000;

/** Writes of `hangsFromBytes` or more hang. Above a self-test's size, the node does not notice, and goes on copying. */
type Bucket = { hangsFromBytes: number; msPerMebibyte: number };

function storeOn(bucket: Bucket, { world }: SimCluster): BlobStore {
  const objects = new SimDisk();
  const put: BlobStore["put"] = async (digest, staging) => {
    while (staging.size() >= bucket.hangsFromBytes) await world.delay(1_000);
    const chunks: Buffer[] = [];
    for await (const chunk of staging.read({ start: 0, end: staging.size() })) {
      chunks.push(Buffer.from(chunk));
      await world.delay(Math.ceil((bucket.msPerMebibyte * chunk.length) / MIB));
    }
    objects.damage(digest, Buffer.concat(chunks));
  };
  // Like the real driver, it takes bytes at the lowest rate while its first part is in flight.
  const beginPut: BlobStore["beginPut"] = (digest, staging) => {
    let takenBytes = 0;
    const advance = async (): Promise<void> => {
      const addedBytes = staging.size() - takenBytes;
      takenBytes += addedBytes;
      if (takenBytes < Math.max(5 * MIB, bucket.hangsFromBytes)) return;
      await world.delay(Math.ceil((1000 * addedBytes) / UPLOAD_PACED_BYTES_PER_SECOND_MIN));
    };
    return { advance, commit: async () => await put(digest, staging), [Symbol.dispose]: () => undefined };
  };
  return { ...objects.ofProcess(), isRemote: true, put, beginPut };
}

type Store = "bucket" | "disk";

async function started(store: Store, timeout = "10s", rule: object = EAGER, names = ["eu-1", "us-1"]) {
  const cluster = SimCluster.unstarted(names);
  const bucket = { hangsFromBytes: Number.POSITIVE_INFINITY, msPerMebibyte: 0 };
  const ports = store === "bucket" ? { blobStore: storeOn(bucket, cluster) } : {};
  await cluster.startAll({ wan, portsOf: ({ name }) => (name === "us-1" ? ports : {}) });
  await cluster.apply({ replication: [{ match: "**", ...rule, writeConcern: { regions: 2, timeout } }] });
  const [{ world }, eu, us] = [cluster, cluster.at("eu-1"), cluster.at("us-1")];
  /** Returns the ms that the upload took, or infinity after a minute. */
  const upload = async (name: string, style?: Style): Promise<number> => {
    const startedMs = world.nowMs;
    const uploaded = uploading(cluster, eu, blob(name, LAYER_BYTES), style).then(() => world.nowMs - startedMs);
    return await world.run(Promise.race([uploaded, world.delay(60_000).then(() => Number.POSITIVE_INFINITY)]));
  };
  const release = async (name: string) => await tag(eu, `app:${name}`, manifestOf([blob(name, LAYER_BYTES)]));
  return { cluster, world, eu, us, bucket, upload, release };
}

describe.each(STYLES)("a layer in %s", (style) => {
  test.each([
    ["10s", STALL_MS],
    ["2s", 2_000],
  ])("under a timeout of %s waits %i ms for a hung bucket, and the next not at all", async (timeout, waitMs) => {
    const { bucket, upload } = await started("bucket", timeout);
    bucket.hangsFromBytes = MIB;

    expect(await upload("first", style)).toBeLessThan(LINK_MS + UNPACED_MS + waitMs);
    expect(await upload("second", style)).toBeLessThan(UNPACED_MS);
    expect(await upload("third", style)).toBeLessThan(UNPACED_MS);
  });

  test("waits beyond the timeout for a bucket that is slow but makes progress", async () => {
    const { bucket, upload, release } = await started("bucket", "6s");
    bucket.msPerMebibyte = style === "one PATCH" ? 1_000 : 300;

    expect(await upload("v1", style)).toBeGreaterThan(8_000);
    expect(await release("v1")).toBeUndefined();
  });
});

test.each(["is cut off", "has a hung disk", "has a full disk"])(
  "only the first layer waits for a node that %s",
  async (fault) => {
    const { cluster, world, us, upload } = await started("disk");
    const strike = (): void => {
      if (fault === "is cut off") cluster.isolate(us);
      else if (fault === "has a hung disk") us.storageFaults.diskMs = 600_000;
      else us.storageFaults.takenBytes = us.disk.reserve.freeBytes() - 200 * MIB;
    };
    world.after(400, strike);

    expect(await upload("first")).toBeLessThan(LINK_MS + UNPACED_MS + STALL_MS);
    expect(await upload("second")).toBeLessThan(UNPACED_MS);
  },
);

test("a pull at a node whose early copy hangs in its bucket gets the layer from the pusher in time", async () => {
  const { world, us, bucket, upload } = await started("bucket");
  const layer = blob("first", LAYER_BYTES);
  bucket.hangsFromBytes = LAYER_BYTES;
  await upload("first", "one PATCH");
  expect(us.parts.transfers.arrivals.fillsOf(digestOf(layer), "early-copy")).toHaveLength(1);

  const pulled = us.pulling(parseRepositoryName("app"), layer).then(() => "pulled");

  expect(await world.run(Promise.race([pulled, world.delay(RESPONSE_DEADLINE_MS)]))).toBe("pulled");
});

test("a node whose self-tests find its bucket hung ends its copy, and begins no other", async () => {
  const { cluster, world, us, bucket, upload } = await started("bucket");
  bucket.hangsFromBytes = 0;
  us.parts.outcomes.requestSelfTest("store-layer");

  await upload("first");
  await world.runFor(4_000);
  const streamed = (await us.disk.staged()).filter(({ size }) => size > MIB);
  expect(streamed).toEqual([]);

  await world.runFor(120_000);
  const sentBytes = cluster.wanBytes("eu", "us");
  await upload("second");
  expect(cluster.wanBytes("eu", "us") - sentBytes).toBeLessThan(MIB);
});

test.each([
  ["an eager", EAGER],
  ["a lazy", LAZY],
])("uploads are paced again as soon as %s region has stored a layer", async (_, rule) => {
  const { world, bucket, upload, release } = await started("bucket", "10s", rule);
  bucket.hangsFromBytes = MIB;
  await upload("first", "one PATCH");

  bucket.hangsFromBytes = Number.POSITIVE_INFINITY;
  await world.runFor(2_000);

  expect(await upload("v2", "one PATCH")).toBeGreaterThan(LINK_MS / 2);
  expect(await release("v2")).toBeUndefined();
});

describe("a node with less free space than background work leaves", () => {
  const fill = (cluster: SimCluster, name: string): void => {
    const { storageFaults, disk } = cluster.at(name);
    storageFaults.takenBytes = disk.reserve.freeBytes() - 400 * MIB;
  };

  test("copies a layer that a write concern needs while it is uploaded", async () => {
    const { cluster, world, upload } = await started("disk");
    fill(cluster, "us-1");

    expect(await upload("v1")).toBeLessThan(LINK_MS + UNPACED_MS);
    await world.runFor(3_000);

    expect(cluster.holders(blob("v1", LAYER_BYTES))).toEqual(["eu-1", "us-1"]);
  });

  test("does not copy it if another region meets the concern", async () => {
    const { cluster, world, upload } = await started("disk", "10s", EAGER, THREE);
    for (const name of ["us-1", "ap-1"]) fill(cluster, name);

    await upload("v1");
    await world.runFor(3_000);

    expect(cluster.holders(blob("v1", LAYER_BYTES))).toHaveLength(2);
  });
});
