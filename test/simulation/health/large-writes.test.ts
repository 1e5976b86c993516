/** eu-1's bucket takes the few bytes of a self-test, but not every layer. */
import { expect, test } from "vitest";
import { detach } from "../../../nodes/cluster/runtime/deadline.ts";
import type { Staging } from "../../../nodes/ports/staging.ts";
import { BlobStoreUnavailableError } from "../../../shared/disk-errors.ts";
import { layerOf, push, red, twoNodes } from "./two-nodes.ts";

const LAYER = layerOf("layer");
const REFUSED = new BlobStoreUnavailableError("S3 put failed (413)");

function isStaging(value: unknown): value is Pick<Staging, "size"> {
  return typeof value === "object" && value !== null && "size" in value;
}

/** The bucket refuses large writes, and a push has just failed. */
async function afterRefusal() {
  const { world, eu, faulty } = await twoNodes("bucket", {});
  const bucket = {
    largeWrites: 0,
    isHung: false,
    onLargeWrite: async (): Promise<void> => await Promise.reject(REFUSED),
  };
  faulty.before = (method, [, staging]) => {
    if (method !== "BlobStore.put" || !isStaging(staging)) return undefined;
    if (bucket.isHung) return Promise.withResolvers<undefined>().promise;
    if (staging.size() < LAYER.length) return undefined;
    bucket.largeWrites += 1;
    return bucket.onLargeWrite();
  };
  await expect(world.run(push(eu, LAYER))).rejects.toThrow(REFUSED.message);
  bucket.largeWrites = 0;
  return { world, eu, bucket, faulty };
}

test("a node stays red while its bucket refuses large writes, tries one every 30 s, and recovers by itself", async () => {
  const { world, eu, bucket } = await afterRefusal();
  await world.runFor(5_000);

  for (let seconds = 5; seconds < 80; seconds += 1) {
    expect(red(eu)).toEqual(["impairment"]);
    await world.runFor(1_000);
  }
  expect(bucket.largeWrites).toBe(3);

  bucket.onLargeWrite = async () => undefined;
  await world.runFor(60_000);
  expect([red(eu), bucket.largeWrites]).toEqual([[], 4]);
});

test("one failed push costs a healthy bucket one large write, which may be slow and is removed", async () => {
  const { world, eu, bucket, faulty } = await afterRefusal();
  bucket.onLargeWrite = async () => await world.delay(40_000);

  for (let seconds = 0; seconds < 120; seconds += 1) {
    await world.runFor(1_000);
    expect(red(eu)).toEqual([]);
  }

  expect([bucket.largeWrites, faulty.bucket.image().size]).toEqual([1, 0]);
});

test("a bucket that hangs during a large write turns the node red within 10 s of the next push", async () => {
  const { world, eu, bucket } = await afterRefusal();
  bucket.onLargeWrite = async () => await world.delay(600_000);
  await world.runFor(5_000);
  expect(bucket.largeWrites).toBe(1);

  bucket.isHung = true;
  detach(push(eu, LAYER));
  await world.runFor(10_000);

  expect(red(eu)).toEqual(["impairment"]);
});
