/** Hands spans of files to the client's connection, so that a download holds no read buffer while it waits. */

import { SMALL_BLOB_BYTES_MAX } from "../../../shared/limits.ts";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import type { OpenFile, Sendfile } from "../../ports/sendable.ts";

/** The first bytes are read normally and sent with the response headers, to check that the file is readable. */
export const BUFFERED_PREFIX_BYTES = 4 * 1024;

/** Yields those bytes of `span` that `sendfile` does not send, each chunk valid until the next is asked for. */
export function readStored(blob: OpenFile, span: ByteSpan, sendfile?: Sendfile): AsyncIterable<Uint8Array> {
  if (sendfile === undefined || span.end - span.start <= SMALL_BLOB_BYTES_MAX) return blob.read(span);
  if (blob.readWithSendfile !== undefined) return blob.readWithSendfile(span, sendfile);
  return blob.sendTo === undefined ? blob.read(span) : sendAfterPrefix(blob, span, sendfile);
}

async function* sendAfterPrefix(
  blob: OpenFile,
  { start, end }: ByteSpan,
  sendfile: Sendfile,
): AsyncGenerator<Uint8Array> {
  const rest = { start: start + BUFFERED_PREFIX_BYTES, end };
  yield* blob.read({ start, end: rest.start });
  if (!(await sendfile(blob, rest))) yield* blob.read(rest);
}
