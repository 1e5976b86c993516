/**
 * Reads from the page cache on the calling thread. That costs less than a read by the thread pool, and leaves the bytes
 * in the cache of the core that encrypts them. With `RWF_NOWAIT` the call never waits for a disk.
 */
import { addressOf, cFunctions } from "./c-library.ts";

const SIGNATURES = { preadv64v2: { arguments: ["i32", "pointer", "i32", "i64", "i32"], return: "i64" } } as const;
const RWF_NOWAIT = 8;

/** A `struct iovec` of a 64-bit system. */
const vector = new BigUint64Array(2);
let library: { readonly functions: ReturnType<typeof cFunctions<typeof SIGNATURES>> } | undefined;

/**
 * Returns how many bytes it has read. None means that an ordinary read must tell why: they are not cached, the file ends
 * or fails, or the system or the file system lacks such reads.
 */
export function readCached(file: number, target: Uint8Array, position: number): number {
  library ??= { functions: cFunctions(SIGNATURES) };
  if (library.functions === undefined) return 0;
  vector[0] = addressOf(target);
  vector[1] = BigInt(target.length);
  return Math.max(0, Number(library.functions.preadv64v2(file, vector, 1, BigInt(position), RWF_NOWAIT)));
}
