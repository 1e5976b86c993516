/**
 * Blocks of the files that many clients download, in memory that all threads share. A thread encrypts straight from it,
 * which saves the copy of a read. A mapping of the file would too, but it blocks on a slow disk, and ends the process if
 * the file is truncated.
 *
 * A block that was used lately is never replaced. So if the layers in demand are larger than the cache, a part of them
 * stays, where an LRU cache would drop each block before its next reader.
 */
import process from "node:process";
import { addressOf, cFunctions } from "../../platform/system/c-library.ts";

export const BLOCK_BYTES = 512 * 1024;
const CACHE_BYTES_MAX = 128 * 1024 * 1024;
/** The share of a container's memory limit. */
const MEMORY_SHARE = 1 / 16;
const PROTECTED_MS = 5_000;
/** How many entries a miss examines for one that can be replaced. */
const REPLACEMENT_PROBES = 8;
/** The key's lower bits are the block's number, which is enough for a file of 8 TiB. */
const NUMBER_BITS = 24n;
/** In place of a count of users. */
const LOCKED = -1;
const NO_KEY = 0n;
const MADV_DONTNEED = 4;
/** A multiple of every page size. */
const ALIGNMENT_BYTES = 64 * 1024;

/** What the threads share. It can be posted to a thread. */
export type BlockMemory = {
  readonly bytes: Uint8Array;
  readonly keys: BigInt64Array;
  readonly lengths: Int32Array;
  readonly users: Int32Array;
  readonly usedAtMs: Float64Array;
  /** The entry that the next miss examines first. */
  readonly hand: Uint32Array;
};

/** `bytes` stay as they are until `release`. */
export type Lease = { readonly bytes: Uint8Array; readonly release: () => void };

export type CachedFile = {
  /** A positive number that no other file, and no other version of this one, has had. */
  readonly id: number;
  readonly size: number;
  /** Returns how many bytes it could read without waiting. */
  readonly read: (target: Uint8Array, position: number) => number;
};

/** Only the blocks in use take memory. Returns `undefined` on a system that could not fill or free them. */
export function createBlockMemory(bytesMax = CACHE_BYTES_MAX): BlockMemory | undefined {
  if (loadMadvise() === undefined) return undefined;
  const limitBytes = process.constrainedMemory();
  const count = Math.ceil((limitBytes === 0 ? bytesMax : Math.min(bytesMax, limitBytes * MEMORY_SHARE)) / BLOCK_BYTES);
  const unaligned = new Uint8Array(new SharedArrayBuffer(count * BLOCK_BYTES + ALIGNMENT_BYTES));
  const int32s = (): Int32Array => new Int32Array(new SharedArrayBuffer(4 * count));
  return {
    bytes: unaligned.subarray(ALIGNMENT_BYTES - Number(addressOf(unaligned) % BigInt(ALIGNMENT_BYTES))),
    keys: new BigInt64Array(new SharedArrayBuffer(8 * count)),
    lengths: int32s(),
    users: int32s(),
    usedAtMs: new Float64Array(new SharedArrayBuffer(8 * count)),
    hand: new Uint32Array(new SharedArrayBuffer(4)),
  };
}

/**
 * One thread's view. An entry changes only while it is locked, and is locked only while it has no user.
 * The leases of a thread that dies never end, which makes the cache that much smaller.
 */
export class BlockCache {
  readonly #memory: BlockMemory;
  readonly #protectedMs: number;
  readonly #madvise = loadMadvise();
  #isSweepScheduled = false;

  constructor(memory: BlockMemory, protectedMs = PROTECTED_MS) {
    this.#memory = memory;
    this.#protectedMs = protectedMs;
  }

  /** Returns the bytes from `at` to the end of their block, if it is here or can be loaded without waiting. */
  lease(file: CachedFile, at: number): Lease | undefined {
    const { keys, lengths, users, usedAtMs } = this.#memory;
    const number = Math.floor(at / BLOCK_BYTES);
    if (BigInt(number) >> NUMBER_BITS !== 0n) return undefined;
    const key = (BigInt(file.id) << NUMBER_BITS) + BigInt(number);
    const found = keys.indexOf(key);
    const entry = found >= 0 ? this.#use(found, key) : this.#load(file, number, key);
    if (entry === undefined) return undefined;
    usedAtMs[entry] = uptimeMs();
    const bytes = this.#blockOf(entry).subarray(at % BLOCK_BYTES, lengths[entry]);
    return { bytes, release: () => void Atomics.sub(users, entry, 1) };
  }

  /** Returns the memory of the blocks that were not used lately to the system, until the cache is empty. */
  #scheduleSweep(): void {
    if (this.#isSweepScheduled) return;
    this.#isSweepScheduled = true;
    const sweep = (): void => {
      const { keys, users } = this.#memory;
      for (const [entry, key] of keys.entries()) {
        if (key === NO_KEY || !this.#lockIfUnused(entry)) continue;
        this.#free(entry);
        Atomics.store(users, entry, 0);
      }
      this.#isSweepScheduled = false;
      if (keys.some((key) => key !== NO_KEY)) this.#scheduleSweep();
    };
    setTimeout(sweep, this.#protectedMs).unref();
  }

  #free(entry: number): void {
    this.#madvise?.(this.#blockOf(entry), BigInt(BLOCK_BYTES), MADV_DONTNEED);
  }

  #use(entry: number, key: bigint): number | undefined {
    const { keys, users } = this.#memory;
    const count = Atomics.load(users, entry);
    if (count === LOCKED || Atomics.compareExchange(users, entry, count, count + 1) !== count) return undefined;
    // Another thread may have replaced the block since it was found.
    if (Atomics.load(keys, entry) === key) return entry;
    Atomics.sub(users, entry, 1);
    return undefined;
  }

  #load({ size, read }: CachedFile, number: number, key: bigint): number | undefined {
    const { keys, lengths, users } = this.#memory;
    const entry = this.#lockReplaceable();
    if (entry === undefined) return undefined;
    const block = this.#blockOf(entry).subarray(0, Math.max(0, size - number * BLOCK_BYTES));
    const isComplete = block.length > 0 && read(block, number * BLOCK_BYTES) === block.length;
    lengths[entry] = block.length;
    if (isComplete) Atomics.store(keys, entry, key);
    else this.#free(entry);
    this.#scheduleSweep();
    Atomics.store(users, entry, isComplete ? 1 : 0);
    return isComplete ? entry : undefined;
  }

  #lockReplaceable(): number | undefined {
    const { hand, keys } = this.#memory;
    for (let probe = 0; probe < REPLACEMENT_PROBES; probe += 1) {
      const entry = Atomics.add(hand, 0, 1) % keys.length;
      if (this.#lockIfUnused(entry)) return entry;
    }
    return undefined;
  }

  /** Also empties the entry. */
  #lockIfUnused(entry: number): boolean {
    const { keys, users, usedAtMs } = this.#memory;
    const isProtected = keys[entry] !== NO_KEY && uptimeMs() - (usedAtMs[entry] ?? 0) < this.#protectedMs;
    if (isProtected || Atomics.compareExchange(users, entry, 0, LOCKED) !== 0) return false;
    Atomics.store(keys, entry, NO_KEY);
    return true;
  }

  #blockOf(entry: number): Uint8Array {
    return this.#memory.bytes.subarray(entry * BLOCK_BYTES, (entry + 1) * BLOCK_BYTES);
  }
}

function loadMadvise() {
  return cFunctions({ madvise: { arguments: ["pointer", "u64", "i32"], return: "i32" } })?.madvise;
}

/** Unlike `performance.now()`, this is the same on all threads. */
function uptimeMs(): number {
  return process.uptime() * 1000;
}
