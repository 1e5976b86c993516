import { Readable } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { StreamingUpload } from "../../../../nodes/platform/s3/streaming-upload.ts";
import { digestOf } from "../../../../shared/oci/digest.ts";

const MIB = 2 ** 20;
const TICK_MS = 100;

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "Date"] }));
afterEach(() => void vi.useRealTimers());

/** A bucket in simulated time, whose bandwidth is shared by the parts in flight. */
class SharedBucket {
  partsMax = 0;
  storedBytes = 0;
  readonly #parts = new Set<{ leftBytes: number; readonly onStored: () => void }>();

  async put(bytes: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<undefined>();
    this.#parts.add({ leftBytes: bytes, onStored: () => resolve(undefined) });
    await promise;
    this.storedBytes += bytes;
  }

  async run<Result>(mibPerSecond: number, work: Promise<Result>): Promise<Result> {
    const ended = work.then(() => true);
    while (!(await Promise.race([ended, nextTurn(false)]))) {
      this.partsMax = Math.max(this.partsMax, this.#parts.size);
      const shareBytes = (mibPerSecond * MIB * TICK_MS) / 1000 / this.#parts.size;
      for (const part of this.#parts) {
        part.leftBytes -= shareBytes;
        if (part.leftBytes > 0) continue;
        this.#parts.delete(part);
        part.onStored();
      }
      vi.advanceTimersByTime(TICK_MS);
    }
    return await work;
  }
}

/** Sends as fast as it may. The staging has only a size, so that nothing needs to be hashed. */
async function push(bucket: SharedBucket, mib: number) {
  let size = 0;
  const upload = new StreamingUpload({
    digest: digestOf(Buffer.of()),
    staging: { size: () => size, read: () => Readable.from([]) },
    declaredBytes: mib * MIB,
    clock: { monotonicMs: () => Date.now() },
    begin: async () => ({
      putPart: async (_index, _source, { start, end }) => await bucket.put(end - start),
      complete: async () => undefined,
      close: async () => undefined,
    }),
  });
  let lastChunkMs = Date.now();
  let pauseMsMax = 0;
  while (size < mib * MIB) {
    size += MIB / 4;
    lastChunkMs = Date.now();
    await upload.advance();
    pauseMsMax = Math.max(pauseMsMax, Date.now() - lastChunkMs);
  }
  await upload.complete();
  return { pauseMsMax, afterLastChunkMs: Date.now() - lastChunkMs };
}

test.each([
  [1, 0.5, 100],
  [1, 2, 203],
  [1, 100, 5000],
  [40, 20, 100],
])(
  "%i pushes to a bucket of %d MiB/s, of %i MiB each, end within 15 s of their last byte",
  async (count, rate, mib) => {
    const bucket = new SharedBucket();

    const pushes = await bucket.run(
      rate,
      Promise.all(Array.from({ length: count }, async () => await push(bucket, mib))),
    );

    expect(bucket.storedBytes).toBe(count * mib * MIB);
    expect(Math.max(...pushes.map(({ afterLastChunkMs }) => afterLastChunkMs))).toBeLessThan(15_000);
  },
);

test("sends eight parts at a time to a fast bucket", async () => {
  const bucket = new SharedBucket();

  await bucket.run(100, push(bucket, 500));

  expect(bucket.partsMax).toBe(8);
});

test("sends one part at a time to a slow bucket", async () => {
  const bucket = new SharedBucket();

  await bucket.run(0.3, push(bucket, 20));

  expect(bucket.partsMax).toBe(1);
});

test("keeps reading from the sender while a part takes minutes", async () => {
  const bucket = new SharedBucket();

  const { pauseMsMax } = await bucket.run(0.04, push(bucket, 21));

  expect([pauseMsMax, bucket.storedBytes]).toEqual([2_000, 21 * MIB]);
});
