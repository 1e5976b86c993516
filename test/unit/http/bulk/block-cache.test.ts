import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { assert, describe, expect, test } from "vitest";
import { BLOCK_BYTES, BlockCache, createBlockMemory } from "../../../../nodes/http/bulk/block-cache.ts";
import { digestOf, noise } from "../../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../../support/runner/requirements.ts";

const BYTES = noise(3 * BLOCK_BYTES + 1_001, "a layer");
const FOREVER_MS = 3_600_000;

/** The cache has room for two of the file's four blocks. */
function cacheOfLayer(protectedMs: number) {
  let stored = BYTES;
  const memory = createBlockMemory(2 * BLOCK_BYTES);
  assert(memory !== undefined);
  const cache = new BlockCache(memory, protectedMs);
  const file = { id: 1, size: BYTES.length };
  const read = async (target: Uint8Array, at: number) => stored.subarray(at).copy(target);
  const truncate = (size: number): void => void (stored = BYTES.subarray(0, size));
  /** Returns whether the block is served, and checks its bytes. */
  const has = async (number: number, id = 1): Promise<boolean> => {
    const at = number * BLOCK_BYTES + 7;
    await cache.load({ ...file, id }, at, read);
    const lease = cache.lease({ ...file, id }, at);
    if (lease !== undefined) expect(BYTES.subarray(at, at - 7 + BLOCK_BYTES).equals(lease.bytes)).toBe(true);
    lease?.release();
    return lease !== undefined;
  };
  return { memory, cache, file, truncate, has };
}

describe("the block cache", needs("linux"), () => {
  test("keeps the blocks that were used lately, and serves them without the file, but only for its version", async () => {
    const { truncate, has } = cacheOfLayer(FOREVER_MS);
    expect([await has(3), await has(0), await has(1)]).toEqual([true, true, false]);

    truncate(0);

    expect([await has(3), await has(0), await has(0, 2)]).toEqual([true, true, false]);
  });

  test("takes no block of which the file has lost a part", async () => {
    const { truncate, has } = cacheOfLayer(FOREVER_MS);
    truncate(2 * BLOCK_BYTES - 1);

    expect([await has(1), await has(0)]).toEqual([false, true]);
  });

  test("serves no block while it is being read, or after its read has failed", async () => {
    const { cache, file, has } = cacheOfLayer(FOREVER_MS);
    const reading = Promise.withResolvers<number>();
    const loading = cache.load(file, 0, async () => await reading.promise);
    expect(await has(0)).toBe(false);

    reading.reject(new Error("the disk failed"));

    await expect(loading).rejects.toThrow("the disk failed");
    expect([cache.lease(file, 0), await has(0), await has(1)]).toEqual([undefined, true, true]);
  });

  test("neither replaces nor frees a block while it is leased, and frees all in the end", async () => {
    const { memory, cache, file, has } = cacheOfLayer(0);
    await has(0);
    const lease = cache.lease(file, 0);

    expect([await has(1), await has(2), await has(3)]).toEqual([true, true, true]);
    await expect.poll(() => memory.keys.filter(Boolean)).toHaveLength(1);
    expect(digestOf(Buffer.from(lease?.bytes ?? []))).toBe(digestOf(BYTES.subarray(0, BLOCK_BYTES)));

    lease?.release();
    await expect.poll(() => memory.bytes.some(Boolean)).toBe(false);
  });

  test("gives the right bytes to threads that replace each other's blocks", async () => {
    const { memory } = cacheOfLayer(0);
    const module = new URL("../../../../nodes/http/bulk/block-cache.ts", import.meta.url);
    const program = `
      import { parentPort, workerData } from "node:worker_threads";
      import { BLOCK_BYTES, BlockCache } from "${module.href}";
      const { memory, bytes } = workerData, cache = new BlockCache(memory, 0), counts = { right: 0, wrong: 0 };
      const file = { id: 1, size: bytes.length }, read = async (target, at) => Buffer.from(bytes.buffer, bytes.byteOffset + at).copy(target);
      while (counts.right + counts.wrong < 1_000) {
        const at = Math.floor(Math.random() * 4) * BLOCK_BYTES;
        await cache.load(file, at, read);
        const lease = cache.lease(file, at);
        if (lease) counts[Buffer.compare(lease.bytes, bytes.subarray(at, at + BLOCK_BYTES)) ? "wrong" : "right"] += 1;
        lease?.release();
      }
      parentPort.postMessage(counts);`;
    const options = { workerData: { memory, bytes: BYTES }, execArgv: ["--no-warnings"] };
    const url = new URL(`data:text/javascript,${encodeURIComponent(program)}`);

    const counts = await Promise.all(
      [1, 2, 3].map(async (): Promise<unknown> => await once(new Worker(url, options), "message")),
    );

    expect(counts).toEqual(counts.map(() => [{ right: 1_000, wrong: 0 }]));
  });
});
