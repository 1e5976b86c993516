/**
 * Encodes a *pack*: a deflate-compressed list of encoded register changes, as sent to a peer that is catching up.
 * gRPC's own compression works on whole messages and on all of them, including blobs and single ops, which it makes
 * larger; and grpc-js decompresses whatever a peer sends, however large it gets. Here only long lists of changes are
 * compressed, and decompression stops at a limit.
 *
 * Packs are compressed independently, so an interrupted session can resume with any peer. Packs of 64 KiB save within a
 * few per cent of what one stream over everything would, because deflate's window is 32 KiB.
 */
import { deflateRawSync, inflateRawSync } from "node:zlib";
import { ByteReader, ByteWriter, MalformedBytesError } from "../../shared/encoding/bytes.ts";
import { OP_BATCH_BYTES_MAX, RPC_MESSAGE_BYTES_MAX } from "../../shared/limits.ts";

/** A sender ends a pack at `OP_BATCH_BYTES_MAX`, and each change has at least the eight bytes of its origin. */
const CHANGES_MAX = OP_BATCH_BYTES_MAX / 8;
/** Packs are one per cent larger than at zlib's default of 6, and take 40 % less time. */
const DEFLATE_LEVEL = 5;

export function pack(changes: readonly Uint8Array[]): Uint8Array {
  const writer = new ByteWriter().writeVarint(changes.length);
  for (const change of changes) writer.writeBytes(change);
  return deflateRawSync(writer.finish(), { level: DEFLATE_LEVEL });
}

/**
 * @throws {MalformedBytesError} when `packed` is not a pack, is larger than any message when unpacked, or has too
 * many changes. Millions of empty ones would fit into a few kilobytes, and block the event loop for half a minute.
 */
export function unpack(packed: Uint8Array): readonly Uint8Array[] {
  const reader = new ByteReader(inflate(packed));
  const count = reader.readVarint();
  if (count > CHANGES_MAX) throw new MalformedBytesError(`a pack has more than ${CHANGES_MAX} changes`);
  const changes = Array.from({ length: count }, () => reader.readBytes());
  reader.expectEnd();
  return changes;
}

function inflate(packed: Uint8Array): Uint8Array {
  try {
    const bytes = inflateRawSync(packed, { maxOutputLength: RPC_MESSAGE_BYTES_MAX });
    return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
  } catch (cause) {
    throw new MalformedBytesError("packed changes do not unpack", { cause });
  }
}
