import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { TransferProgress } from "../terminal/progress.ts";

const BLOBS_IN_FLIGHT = 4;
const LABEL_LENGTH = 19;

export async function forEachBlob(digests: Iterable<Digest>, copy: (digest: Digest) => Promise<void>): Promise<void> {
  await forEachConcurrently(digests, BLOBS_IN_FLIGHT, copy);
}

/** Passes the bytes of a blob on, and shows their progress. */
export async function* withProgress(
  progress: TransferProgress,
  { digest, size }: { readonly digest: Digest; readonly size: number },
  chunks: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void> {
  const item = progress.start(digest.slice(0, LABEL_LENGTH), size);
  for await (const chunk of chunks) {
    yield chunk;
    item.advance(chunk.length);
  }
  item.finish("copied");
}
