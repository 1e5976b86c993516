/** Sends stored blobs to clients by `sendfile`, without copying them through this process. */

import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import type { StoredBlob } from "../../ports/blob-store.ts";
import type { Sendable } from "../../ports/sendable.ts";

/** Below this size, `sendfile` costs more than it saves. */
export const SENDFILE_BYTES_MIN = 1024 * 1024;
/** The first bytes are read normally and sent with the response headers, to check that the file is readable. */
export const BUFFERED_PREFIX_BYTES = 4 * 1024;

/**
 * Sends `span` of `file` to the client, after the chunks that were yielded so far, of which there must be at least one.
 * Resolves with false when that is not possible at the moment: nothing was sent then.
 * @throws when the client has not received all of it.
 */
export type Sendfile = (file: Sendable, span: ByteSpan) => Promise<boolean>;

/** Yields those bytes of `span` that `sendfile` does not send, each chunk valid until the next is asked for. */
export function readStored(blob: StoredBlob, span: ByteSpan, sendfile?: Sendfile): AsyncIterable<Uint8Array> {
  const isEligible = blob.sendTo !== undefined && span.end - span.start >= SENDFILE_BYTES_MIN;
  return isEligible && sendfile !== undefined ? readWithSendfile(blob, span, sendfile) : blob.read(span);
}

async function* readWithSendfile(
  blob: StoredBlob,
  { start, end }: ByteSpan,
  sendfile: Sendfile,
): AsyncGenerator<Uint8Array> {
  let at = start + BUFFERED_PREFIX_BYTES;
  // Copy the prefix, so that a slow client does not hold a pooled read buffer.
  yield* await Array.fromAsync(blob.read({ start, end: at }), (part) => Buffer.from(part));
  if (await sendfile(blob, { start: at, end })) return;
  for await (const chunk of blob.read({ start: at, end })) {
    at += chunk.length;
    yield chunk;
    if (at < end && (await sendfile(blob, { start: at, end }))) return;
  }
}
