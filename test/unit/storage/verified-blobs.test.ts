import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { systemClock } from "../../../nodes/platform/system/system-clock.ts";
import { readStored } from "../../../nodes/storage/blobs/sendfile.ts";
import { VerifiedBlobs } from "../../../nodes/storage/blobs/verified-blobs.ts";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import { digestOf } from "../../../shared/oci/digest.ts";

const CHUNK_BYTES = 64 * 1024;
const CHUNKS = 4;

test("the hashes that run beside downloads together take one chunk per iteration of the event loop", async () => {
  const sleeps = { total: 0, running: 0, mostAtOnce: 0 };
  const sleep = async (): Promise<void> => {
    sleeps.total += 1;
    sleeps.running += 1;
    sleeps.mostAtOnce = Math.max(sleeps.mostAtOnce, sleeps.running);
    await setImmediate();
    sleeps.running -= 1;
  };
  const verified = new VerifiedBlobs(systemClock, { sleep });
  const download = async (fill: string): Promise<void> => {
    const bytes = Buffer.alloc(CHUNKS * CHUNK_BYTES, fill);
    async function* read({ start, end }: ByteSpan): AsyncGenerator<Uint8Array> {
      for (let at = start; at < end; at += CHUNK_BYTES) yield bytes.subarray(at, Math.min(end, at + CHUNK_BYTES));
    }
    const file = { size: bytes.length, stamp: "", read, close: async () => {} };
    const blob = verified.checkWhileRead(digestOf(bytes), file, async (result) => expect.unreachable(result));
    await Array.fromAsync(readStored(blob, { start: 0, end: bytes.length }, async () => true));
  };

  await Promise.all(["a", "b", "c"].map(download));

  expect(sleeps).toEqual({ total: 3 * CHUNKS, running: 0, mostAtOnce: 1 });
});
