/**
 * Compresses the changes that a catch-up session sends. gRPC's own compression works on whole messages and on all of
 * them, including blobs and single ops, which it makes larger; and grpc-js decompresses whatever a peer sends, however
 * large it gets. Here only long lists of changes are compressed, and decompression stops at a limit.
 *
 * Each pack stands alone, so that a session that breaks off can be continued anywhere. Packs of 64 KiB save within a
 * few per cent of what one stream over everything would, because deflate looks back only half as far.
 */
import { deflateRawSync, inflateRawSync } from "node:zlib";
import { ByteReader, ByteWriter, MalformedBytesError } from "../../shared/encoding/bytes.ts";
import { OP_BATCH_BYTES_MAX, RPC_MESSAGE_BYTES_MAX } from "../../shared/limits.ts";

/**
 * Maximum number of changes in a pack: its sender stops at `OP_BATCH_BYTES_MAX`, and a valid change has at least the
 * eight bytes of its origin.
 */
const CHANGES_MAX = OP_BATCH_BYTES_MAX / 8;
/** Packs are one per cent larger than at zlib's default of 6, and take 40 % less time. */
const LEVEL = 5;

export function pack(changes: readonly Uint8Array[]): Uint8Array {
  const writer = new ByteWriter().writeVarint(changes.length);
  for (const change of changes) writer.writeBytes(change);
  return deflateRawSync(writer.finish(), { level: LEVEL });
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
