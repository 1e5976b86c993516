/** Writes a download in batches, because handing each chunk to the thread pool costs more than writing it. */
import type { FileHandle } from "node:fs/promises";
import type { BlobToWrite } from "../image.ts";

const BATCH_BYTES = 1024 * 1024;

/** Reads the next batch while one is written. */
export async function writeChunks(
  file: FileHandle,
  chunks: AsyncIterable<Uint8Array>,
  release: BlobToWrite["release"],
): Promise<void> {
  const write = async (batch: readonly Uint8Array[], bytes: number): Promise<void> => {
    const { bytesWritten } = await file.writev(batch);
    // A full disk shows first as a short write. Writing the rest reports it.
    if (bytesWritten < bytes) await file.writeFile(Buffer.concat(batch).subarray(bytesWritten));
    for (const chunk of batch) release?.(chunk);
  };
  let writing = Promise.resolve();
  let batch: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of chunks) {
    batch.push(chunk);
    bytes += chunk.length;
    if (bytes < BATCH_BYTES) continue;
    await writing;
    writing = write(batch, bytes);
    // Avoid an unhandled rejection: the next batch awaits this promise and throws its error.
    writing.catch(() => undefined);
    [batch, bytes] = [[], 0];
  }
  await writing;
  await write(batch, bytes);
}
