import { createHash, hash } from "node:crypto";

/** Scratch buffer for joining small inputs. Above this size, an incremental hash is cheaper. */
const SCRATCH = new Uint8Array(4_096);

/** Returns the 32 bytes of SHA-256 over `parts`, one after the other. */
export function sha256(...parts: readonly Uint8Array[]): Buffer {
  return Buffer.from(hashOf(parts, "latin1"), "latin1");
}

/** Width of `sha128`, and of set hashes, which are sums of such values. */
export const SUM_BITS = 128;

/** Returns the first half of SHA-256 over `parts`, as an unsigned big-endian number. */
export function sha128(...parts: readonly Uint8Array[]): bigint {
  return BigInt(`0x${hashOf(parts, "hex").slice(0, SUM_BITS / 4)}`);
}

/** Returns text: a buffer made by the hash function lies outside V8's heap, and costs as much as a short hash. */
function hashOf(parts: readonly Uint8Array[], encoding: "hex" | "latin1"): string {
  let length = 0;
  for (const part of parts) {
    if (length + part.length > SCRATCH.length) {
      return parts.reduce((state, one) => state.update(one), createHash("sha256")).digest(encoding);
    }
    SCRATCH.set(part, length);
    length += part.length;
  }
  return hash("sha256", SCRATCH.subarray(0, length), encoding);
}
