/** Reading for a client whose connection the operating system can write to, past this process. */

import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import type { StoredBlob } from "../../ports/blob-store.ts";
import type { Sendable } from "../../ports/sendable.ts";

/**
 * Files from this size on are sent by the operating system where it can (`sendfile`); for smaller ones that does not
 * pay.
 */
export const SENT_BY_SYSTEM_BYTES_MIN = 1024 * 1024;
/**
 * First bytes of a file that the operating system sends. The node sends them itself, together with the response head,
 * to see that the file can be read.
 */
export const SENT_BY_HAND_BYTES = 4 * 1024;

/**
 * Has the system send `span` of `file` to the client, after the chunks that were yielded so far, of which there must be
 * one. Resolves with false when that is not possible at the moment: nothing was sent then.
 * @throws when the client has not taken all of it.
 */
export type Sendfile = (file: Sendable, span: ByteSpan) => Promise<boolean>;

/** Yields those bytes of `span` that do not take the bypass, each chunk valid until the next is asked for. */
export function readStored(blob: StoredBlob, span: ByteSpan, sendfile?: Sendfile): AsyncIterable<Uint8Array> {
  const isWorthIt = blob.sendTo !== undefined && span.end - span.start >= SENT_BY_SYSTEM_BYTES_MIN;
  return isWorthIt && sendfile !== undefined ? untilSendfile(blob, span, sendfile) : blob.read(span);
}

async function* untilSendfile(
  blob: StoredBlob,
  { start, end }: ByteSpan,
  sendfile: Sendfile,
): AsyncGenerator<Uint8Array> {
  let at = start + SENT_BY_HAND_BYTES;
  // Copied, so that no read buffer stays in use while the client takes them.
  yield* await Array.fromAsync(blob.read({ start, end: at }), (part) => Buffer.from(part));
  if (await sendfile(blob, { start: at, end })) return;
  for await (const chunk of blob.read({ start: at, end })) {
    at += chunk.length;
    yield chunk;
    if (at < end && (await sendfile(blob, { start: at, end }))) return;
  }
}
