import { describe, expect, test } from "vitest";
import { BufferPool, LARGE_BUFFER_BYTES, LARGE_BUFFERS_MAX } from "../../../../nodes/platform/blobs/buffer-pool.ts";
import { BLOB_READ_CHUNK_BYTES } from "../../../../shared/limits.ts";

/** Takes two buffers for each reader. */
function taken(pool: BufferPool, readers: number): readonly Buffer[] {
  return Array.from({ length: 2 * readers }, () => pool.acquire());
}

describe("read buffers", () => {
  test("have full size for any number of readers, and are reused", () => {
    const pool = new BufferPool();
    const first = pool.acquire();
    pool.release(first);

    expect(pool.acquire()).toBe(first);
    expect(taken(pool, 200).every(({ length }) => length === BLOB_READ_CHUNK_BYTES)).toBe(true);
  });

  test("are large for only a few of hundreds of long reads, and pass to others when those end", () => {
    const pool = new BufferPool();
    const crowd = taken(pool, 200).map((buffer) => pool.grow(buffer, 2 * LARGE_BUFFER_BYTES));
    const large = crowd.filter(({ length }) => length === LARGE_BUFFER_BYTES);

    expect(large.length).toBe(LARGE_BUFFERS_MAX);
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
