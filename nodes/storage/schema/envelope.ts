/**
 * LevelDB is not trusted to notice damage: in a third of the cases it returns a value with a flipped bit and no error.
 * So every value is stored in an envelope whose checksum covers the key as well. It reveals not only a torn value but
 * also one that turns up under another key (a misdirected write).
 *
 *   version (1) · CRC-32 of key and value, big-endian (4) · value
 */
import { crc32 } from "node:zlib";

const VERSION = 1;
const HEADER_BYTES = 5;

/** A stored value is not what was written. The row must not be served, and the node should stop trusting its disk. */
export class DamagedRowError extends Error {
  override readonly name = "DamagedRowError";
  readonly key: Uint8Array;

  constructor(key: Uint8Array, why: string) {
    super(`a stored value is damaged: ${why} (key ${Buffer.from(key).toString("latin1")})`);
    this.key = key;
  }
}

/** Resolves with `undefined` when a row of `read` is damaged. For rows that the node can rebuild or do without. */
export async function unlessDamaged<Result>(read: Promise<Result>): Promise<Result | undefined> {
  try {
    return await read;
  } catch (cause) {
    if (cause instanceof DamagedRowError) return undefined;
    throw cause;
  }
}

export function addChecksum(key: Uint8Array, value: Uint8Array): Uint8Array {
  const envelope = Buffer.allocUnsafe(HEADER_BYTES + value.length);
  envelope.writeUInt8(VERSION, 0);
  envelope.writeUInt32BE(checksum(key, value), 1);
  envelope.set(value, HEADER_BYTES);
  return envelope;
}

/** Returns the value in the envelope. @throws {DamagedRowError} when its checksum does not match it and `key`. */
export function verifyChecksum(key: Uint8Array, envelope: Uint8Array): Uint8Array {
  const value = envelope.subarray(HEADER_BYTES);
  const fault = faultIn(key, envelope, value);
  if (fault !== undefined) throw new DamagedRowError(key, fault);
  return value;
}

export function hasValidChecksum(key: Uint8Array, envelope: Uint8Array): boolean {
  return faultIn(key, envelope, envelope.subarray(HEADER_BYTES)) === undefined;
}

function faultIn(key: Uint8Array, envelope: Uint8Array, value: Uint8Array): string | undefined {
  if (envelope.length < HEADER_BYTES) return "it is truncated";
  if (envelope[0] !== VERSION) return "its envelope has an unknown version";
  return sumIn(envelope) === checksum(key, value) ? undefined : "its checksum differs";
}

/** Reads byte by byte, because allocating a buffer view for every row would cost as much as its checksum. */
function sumIn(envelope: Uint8Array): number {
  let sum = 0;
  for (let at = 1; at < HEADER_BYTES; at += 1) sum = sum * 0x100 + (envelope[at] ?? 0);
  return sum;
}

function checksum(key: Uint8Array, value: Uint8Array): number {
  return crc32(value, crc32(key));
}
