import { createHash, hash } from "node:crypto";

/** Size up to which joining the parts costs less than a hash object does. */
const JOINED_BYTES_MAX = 4_096;

/**
 * Returns the 32 bytes of SHA-256 over `parts`, one after the other. The hash of a few bytes is read as a string first:
 * a buffer made by the hash function lies outside V8's heap, and allocating and freeing it costs as much as the hash.
 */
export function sha256(...parts: readonly Uint8Array[]): Buffer {
  const length = parts.reduce((sum, part) => sum + part.length, 0);
  if (length <= JOINED_BYTES_MAX) return Buffer.from(hash("sha256", Buffer.concat(parts, length), "latin1"), "latin1");
  return parts.reduce((state, part) => state.update(part), createHash("sha256")).digest();
}

/** Width of `sha128`, and of the sums of such hashes that stand for sets. */
export const SUM_BITS = 128;

/** Returns the first half of SHA-256 over `parts`, as an unsigned big-endian number. */
export function sha128(...parts: readonly Uint8Array[]): bigint {
  const digest = sha256(...parts);
  return (digest.readBigUInt64BE(0) << 64n) | digest.readBigUInt64BE(8);
}
