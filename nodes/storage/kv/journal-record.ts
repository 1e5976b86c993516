/**
 * Encodes and decodes one record of the journal.
 *
 *   length of the payload (4) · checksum of this header (4) · checksum of the payload (4) · kind (1) · previous hash (16)
 *   payload
 *
 * Records form a hash chain: the *chain hash* after a record covers the previous one, the kind and the payload. Each
 * record carries the previous hash, so that records can't be dropped, repeated, swapped or taken from another journal
 * without notice.
 *
 * The header has a checksum of its own because two kinds of bad records must be told apart. An append that a power
 * failure has torn is harmless, because it was never acknowledged. A record that was damaged later had been
 * acknowledged. What follows tells which it is: appends are synced one after the other, so only the last can be torn. A
 * readable header says where its record ends; if it is unreadable, the reader searches for intact records after it. All
 * checksums are seeded with the journal's id, so that nobody can push a manifest with bytes that the search takes for a
 * record.
 *
 * The checksum is zlib's CRC-32, which is native in Node; CRC-32C would be written in JavaScript and cost ten times as
 * much. It guards single records against accidents. The chain hashes (SHA-256) guard the sequence.
 */
import { crc32 } from "node:zlib";
import { ByteReader, ByteWriter, bufferOf, MalformedBytesError, NO_BYTES } from "../../../shared/encoding/bytes.ts";
import { sha256 } from "../../../shared/encoding/sha256.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { KvWrite } from "../../ports/kv.ts";

export const HASH_BYTES = 16;
export const HEADER_BYTES = 29;
export const JOURNAL_ID_BYTES = 16;

const LENGTH_OFFSET = 0;
const HEADER_CRC_OFFSET = 4;
const PAYLOAD_CRC_OFFSET = 8;
const KIND_OFFSET = 12;
const PREVIOUS_HASH_OFFSET = 13;

/** `start` opens every file; `batch` is one commit; `rows` are part of a checkpoint, and `end` is the end of one. */
const KINDS = ["start", "batch", "rows", "end"] as const;
export type RecordKind = (typeof KINDS)[number];

export type JournalRecord = { readonly kind: RecordKind; readonly previous: Uint8Array; readonly payload: Uint8Array };

/** The chain hash before the journal's first record. */
export const FIRST_HASH: Uint8Array = new Uint8Array(HASH_BYTES);

export function chainHashAfter({ kind, previous, payload }: JournalRecord): Uint8Array {
  return sha256(previous, Uint8Array.of(KINDS.indexOf(kind)), payload).subarray(0, HASH_BYTES);
}

/** `id` is the journal's id. It does not seed the checksums of a `start` record, from which readers learn it. */
export function encodeRecord({ kind, previous, payload }: JournalRecord, id: Uint8Array): Uint8Array {
  invariant(previous.length === HASH_BYTES, "a link has its length");
  const bytes = Buffer.allocUnsafe(HEADER_BYTES + payload.length);
  bytes.writeUInt32BE(payload.length, LENGTH_OFFSET);
  bytes.writeUInt32BE(crc32(payload, saltOf(kind, id)), PAYLOAD_CRC_OFFSET);
  bytes.writeUInt8(KINDS.indexOf(kind), KIND_OFFSET);
  bytes.set(previous, PREVIOUS_HASH_OFFSET);
  bytes.writeUInt32BE(headerCrc(bytes, kind, id), HEADER_CRC_OFFSET);
  bytes.set(payload, HEADER_BYTES);
  return bytes;
}

export type RecordHeader = { readonly kind: RecordKind; readonly length: number };

/** Returns the record header at offset `at`; `undefined` when there is no valid header of this journal. */
export function headerAt(bytes: Buffer, at: number, id: Uint8Array): RecordHeader | undefined {
  if (at + HEADER_BYTES > bytes.length) return undefined;
  const kind = KINDS[bytes.readUInt8(at + KIND_OFFSET)];
  if (kind === undefined) return undefined;
  const header = bytes.subarray(at, at + HEADER_BYTES);
  if (header.readUInt32BE(HEADER_CRC_OFFSET) !== headerCrc(header, kind, id)) return undefined;
  return { kind, length: header.readUInt32BE(LENGTH_OFFSET) };
}

/** Returns the record whose header `headerAt` has read; `undefined` when its payload is truncated or corrupt. */
export function recordAt(
  bytes: Buffer,
  at: number,
  { kind, length }: RecordHeader,
  id: Uint8Array,
): JournalRecord | undefined {
  const payload = bytes.subarray(at + HEADER_BYTES, at + HEADER_BYTES + length);
  if (payload.length !== length) return undefined;
  if (bytes.readUInt32BE(at + PAYLOAD_CRC_OFFSET) !== crc32(payload, saltOf(kind, id))) return undefined;
  return { kind, previous: bytes.subarray(at + PREVIOUS_HASH_OFFSET, at + HEADER_BYTES), payload };
}

function headerCrc(header: Uint8Array, kind: RecordKind, id: Uint8Array): number {
  return crc32(
    header.subarray(PAYLOAD_CRC_OFFSET, HEADER_BYTES),
    crc32(header.subarray(0, HEADER_CRC_OFFSET), saltOf(kind, id)),
  );
}

function saltOf(kind: RecordKind, id: Uint8Array): number {
  return kind === "start" ? 0 : crc32(id);
}

/** Payload of a `start` record: the journal that the file belongs to, and the first batch that can follow. */
export type StartPayload = { readonly id: Uint8Array; readonly next: number };

const FORMAT = 1;
/** Maximum size of a `start` record, with two numbers of up to eight bytes each. */
export const START_BYTES_MAX: number = HEADER_BYTES + 8 + 1 + JOURNAL_ID_BYTES + 8;

export function encodeStart({ id, next }: StartPayload): Uint8Array {
  return new ByteWriter().writeVarint(FORMAT).writeBytes(id).writeVarint(next).finish();
}

/** @throws {MalformedBytesError} also for a format that this version does not know. */
export function decodeStart(payload: Uint8Array): StartPayload {
  const reader = new ByteReader(payload);
  const format = reader.readVarint();
  if (format !== FORMAT) throw new MalformedBytesError(`the journal has the format ${format}`);
  const id = reader.readBytes();
  if (id.length !== JOURNAL_ID_BYTES) throw new MalformedBytesError("a journal's identity has its length");
  return { id, next: reader.readVarint() };
}

/** One commit: its number, counted from 1, and what it wrote. */
export type Batch = { readonly seq: number; readonly writes: readonly KvWrite[] };

const DELETED = 0;
const PUT = 1;
/** Kind (1), key length (4) and value length (4). */
const WRITE_HEADER_BYTES = 9;
/** A batch begins with its number. */
export const SEQ_BYTES = 8;

export function encodeBatch({ seq, writes }: Batch): Uint8Array {
  const size = writes.reduce((sum, write) => sum + sizeOfWrite(write), SEQ_BYTES);
  const bytes = Buffer.allocUnsafe(size);
  let at = bytes.writeBigUInt64BE(BigInt(seq), 0);
  for (const write of writes) {
    const value = write.kind === "put" ? write.value : NO_BYTES;
    at = bytes.writeUInt8(write.kind === "put" ? PUT : DELETED, at);
    at = bytes.writeUInt32BE(write.key.length, at);
    at = bytes.writeUInt32BE(value.length, at);
    bytes.set(write.key, at);
    bytes.set(value, at + write.key.length);
    at += write.key.length + value.length;
  }
  return bytes;
}

/** @throws {MalformedBytesError} when `payload` is not a valid batch. */
export function decodeBatch(payload: Uint8Array): Batch {
  const bytes = bufferOf(payload);
  if (bytes.length < SEQ_BYTES) throw new MalformedBytesError("a batch has a number");
  return { seq: Number(bytes.readBigUInt64BE(0)), writes: decodeWrites(bytes.subarray(SEQ_BYTES)) };
}

/** Decodes consecutive writes of a batch. @throws {MalformedBytesError} when the last one is truncated. */
export function decodeWrites(payload: Uint8Array): readonly KvWrite[] {
  const bytes = bufferOf(payload);
  const writes: KvWrite[] = [];
  for (let at = 0; at < bytes.length;) {
    const end = endOfWrite(bytes, at);
    const key = keyOfWrite(bytes, at);
    const value = bytes.subarray(at + WRITE_HEADER_BYTES + key.length, end);
    writes.push(bytes.readUInt8(at) === PUT ? { kind: "put", key, value } : { kind: "delete", key });
    at = end;
  }
  return writes;
}

/** Returns the offset after the write that begins at `at`. @throws {MalformedBytesError} when it is truncated. */
export function endOfWrite(bytes: Buffer, at: number): number {
  if (at + WRITE_HEADER_BYTES > bytes.length) throw new MalformedBytesError("a batch ends within a write");
  const end = at + WRITE_HEADER_BYTES + bytes.readUInt32BE(at + 1) + bytes.readUInt32BE(at + 5);
  if (end > bytes.length) throw new MalformedBytesError("a batch ends within a write");
  return end;
}

export function keyOfWrite(bytes: Buffer, at: number): Buffer {
  return bytes.subarray(at + WRITE_HEADER_BYTES, at + WRITE_HEADER_BYTES + bytes.readUInt32BE(at + 1));
}

/** Returns the key of a batch's last write, and decodes no other. @throws {MalformedBytesError} without writes. */
export function lastKeyOf(batch: Buffer): Buffer {
  let at = SEQ_BYTES;
  for (let end = endOfWrite(batch, at); end < batch.length; end = endOfWrite(batch, at)) at = end;
  return keyOfWrite(batch, at);
}

export function sizeOfWrite(write: KvWrite): number {
  return WRITE_HEADER_BYTES + write.key.length + (write.kind === "put" ? write.value.length : 0);
}
