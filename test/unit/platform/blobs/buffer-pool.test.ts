import { describe, expect, test } from "vitest";
import { BufferPool, LARGE_BUFFER_BYTES, LARGE_BUFFERS_MAX } from "../../../../nodes/platform/blobs/buffer-pool.ts";
import { BLOB_READ_CHUNK_BYTES, READ_BUFFER_BYTES_MIN, READ_BUFFERS_BYTES_MAX } from "../../../../shared/limits.ts";

/** Takes two buffers for each reader. */
function taken(pool: BufferPool, readers: number): readonly Buffer[] {
  return Array.from({ length: 2 * readers }, () => pool.acquire());
}

function bytesOf(buffers: readonly Buffer[]): number {
  return buffers.reduce((sum, { length }) => sum + length, 0);
}

describe("read buffers", () => {
  test("have full size for a few readers, and are reused", () => {
    const pool = new BufferPool();
    const first = pool.acquire();
    pool.release(first);

    expect(pool.acquire()).toBe(first);
    expect(taken(pool, 16).every(({ length }) => length === BLOB_READ_CHUNK_BYTES)).toBe(true);
  });

  test("shrink under many readers to stay within the budget, and have full size again afterwards", () => {
    const pool = new BufferPool();
    const crowd = taken(pool, 2_000);

    expect(bytesOf(crowd)).toBeLessThanOrEqual(READ_BUFFERS_BYTES_MAX + crowd.length * READ_BUFFER_BYTES_MIN);
    expect(crowd.at(-1)).toHaveLength(READ_BUFFER_BYTES_MIN);
    for (const buffer of crowd) pool.release(buffer);
    expect(pool.acquire()).toHaveLength(BLOB_READ_CHUNK_BYTES);
  });

  test("grow for a reader that remains after the others have left", () => {
    const pool = new BufferPool();
    const crowd = taken(pool, 2_000);
    const [small] = taken(pool, 1);
    if (small === undefined) throw new Error("a buffer was taken");

    expect(pool.grow(small)).toBe(small);
    for (const buffer of crowd) pool.release(buffer);
    expect(pool.grow(small)).toHaveLength(BLOB_READ_CHUNK_BYTES);
  });

  test("are large for only a few of thousands of long reads, and pass to others when those end", () => {
    const pool = new BufferPool();
    const crowd = taken(pool, 2_000).map((buffer) => pool.grow(buffer, 2 * LARGE_BUFFER_BYTES));
    const large = crowd.filter(({ length }) => length === LARGE_BUFFER_BYTES);

    expect(large.length).toBe(LARGE_BUFFERS_MAX);
    expect(bytesOf(crowd) - bytesOf(large)).toBeLessThanOrEqual(
      READ_BUFFERS_BYTES_MAX + crowd.length * READ_BUFFER_BYTES_MIN,
    );
    for (const buffer of large) pool.release(buffer);
    expect(large.includes(pool.grow(pool.acquire(), 2 * LARGE_BUFFER_BYTES))).toBe(true);
  });

  test("are kept for the next reader until they are dropped", () => {
    const pool = new BufferPool();
    const first = pool.acquire();
    pool.release(first);
    expect(pool.acquire()).toBe(first);
    pool.release(first);

    pool.dropSpares();

    expect(pool.acquire()).not.toBe(first);
  });
});
