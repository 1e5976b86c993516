import { open, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";

import { BufferPool, LARGE_BUFFER_BYTES } from "../../../../nodes/platform/blobs/buffer-pool.ts";
import { SharedFile } from "../../../../nodes/platform/blobs/shared-file.ts";
import { FileSender } from "../../../../nodes/platform/sendfile/file-sender.ts";
import { noise } from "../../../support/fixtures/oci-fixtures.ts";
import { temporaryFolder } from "../../../support/temporary-folder.ts";

const CHUNK_BYTES = 256 * 1024;
const LONG = noise(16 * CHUNK_BYTES, "a layer");
const BYTES = LONG.subarray(0, 5 * CHUNK_BYTES);
const WHOLE = { start: 0, end: BYTES.length };

describe("a reader of a file", () => {
  let pool: BufferPool;
  let buffers: readonly Buffer[];
  let file: SharedFile;
  let remove: () => Promise<void>;
  beforeEach(async () => {
    const folder = await temporaryFolder();
    remove = folder.remove;
    await writeFile(join(folder.path, "blob"), LONG);
    pool = new BufferPool();
    buffers = [pool.acquire(), pool.acquire()];
    for (const buffer of buffers) pool.release(buffer.fill(0));
    file = new SharedFile(await open(join(folder.path, "blob")), pool, new FileSender());
  });
  afterEach(async () => {
    await file.release();
    await remove();
  });

  test("holds 256 KiB in one pooled buffer while the next are read into the other", async () => {
    let at = 0;
    for await (const chunk of file.read(WHOLE)) {
      const next = BYTES.subarray(at + CHUNK_BYTES, at + 2 * CHUNK_BYTES);
      const others = buffers.filter(({ buffer }) => buffer !== chunk.buffer);

      await expect.poll(() => others.map((other) => next.equals(other.subarray(0, next.length)))).toEqual([true]);
      expect(BYTES.subarray(at, at + CHUNK_BYTES).equals(chunk)).toBe(true);
      at += CHUNK_BYTES;
    }
    expect(at).toBe(BYTES.length);
  });

  test("reads a long span into large buffers, and still yields 256 KiB at most", async () => {
    const chunks = await Array.fromAsync(file.read({ start: 3, end: LONG.length - 5 }), (chunk) => ({
      copy: Buffer.from(chunk),
      bufferBytes: chunk.buffer.byteLength,
    }));

    expect(Buffer.concat(chunks.map(({ copy }) => copy)).equals(LONG.subarray(3, -5))).toBe(true);
    expect(Math.max(...chunks.map(({ copy }) => copy.length))).toBe(CHUNK_BYTES);
    expect(chunks.at(-1)?.bufferBytes).toBe(LARGE_BUFFER_BYTES);
  });

  test("gives both buffers back when it stops early", async () => {
    const chunks = file.read(WHOLE);
    await chunks.next();
    await chunks.return();

    expect([pool.acquire(), pool.acquire()].map((buffer) => buffers.includes(buffer))).toEqual([true, true]);
  });
});
