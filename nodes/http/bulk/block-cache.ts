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
/** A key counts the blocks as if every file had this size. */
const FILE_BYTES_MAX = 2 ** 43;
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

/** `id` is a positive number that no other file, and no other version of this one, has had. */
export type FileVersion = { readonly id: number; readonly size: number };

/** Resolves with how many bytes it has read. */
type Read = (target: Uint8Array, position: number) => Promise<number>;

/** Only the blocks in use take memory. Returns `undefined` on a system that could not free them. */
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

  /** Returns the bytes from `at` to the end of their block, if it is here. */
  lease(file: FileVersion, at: number): Lease | undefined {
    const { keys, lengths, users, usedAtMs } = this.#memory;
    const key = keyOf(file, at);
    const entry = keys.indexOf(key);
    if (entry < 0 || file.size > FILE_BYTES_MAX || !this.#use(entry, key)) return undefined;
    usedAtMs[entry] = uptimeMs();
    const bytes = this.#blockOf(entry).subarray(at % BLOCK_BYTES, lengths[entry]);
    return { bytes, release: () => void Atomics.sub(users, entry, 1) };
  }

  /** Reads the block of `at`, unless it is here, another download is reading it, or there is no room. @throws as `read`. */
  async load(file: FileVersion, at: number, read: Read): Promise<void> {
    const { keys, lengths, users, usedAtMs } = this.#memory;
    const key = keyOf(file, at);
    const entry = file.size > FILE_BYTES_MAX || keys.includes(key) ? undefined : this.#lockReplaceable();
    if (entry === undefined) return;
    Atomics.store(keys, entry, key);
    const start = at - (at % BLOCK_BYTES);
    const block = this.#blockOf(entry).subarray(0, Math.max(0, file.size - start));
    let isComplete = false;
    try {
      isComplete = at < file.size && (await read(block, start)) === block.length;
    } finally {
      lengths[entry] = block.length;
      usedAtMs[entry] = uptimeMs();
      if (!isComplete) this.#free(entry);
      Atomics.store(users, entry, 0);
      this.#scheduleSweep();
    }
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
    Atomics.store(this.#memory.keys, entry, NO_KEY);
    this.#madvise?.(this.#blockOf(entry), BigInt(BLOCK_BYTES), MADV_DONTNEED);
  }

  #use(entry: number, key: bigint): boolean {
    const { keys, users } = this.#memory;
    const count = Atomics.load(users, entry);
    if (count === LOCKED || Atomics.compareExchange(users, entry, count, count + 1) !== count) return false;
    // Another thread may have replaced the block since it was found.
    if (Atomics.load(keys, entry) === key) return true;
    Atomics.sub(users, entry, 1);
    return false;
  }

  #lockReplaceable(): number | undefined {
    const { hand, keys } = this.#memory;
    for (let probe = 0; probe < REPLACEMENT_PROBES; probe += 1) {
      const entry = Atomics.add(hand, 0, 1) % keys.length;
      if (this.#lockIfUnused(entry)) return entry;
    }
    return undefined;
  }

  #lockIfUnused(entry: number): boolean {
    const { keys, users, usedAtMs } = this.#memory;
    const isProtected = keys[entry] !== NO_KEY && uptimeMs() - (usedAtMs[entry] ?? 0) < this.#protectedMs;
    return !isProtected && Atomics.compareExchange(users, entry, 0, LOCKED) === 0;
  }

  #blockOf(entry: number): Uint8Array {
    return this.#memory.bytes.subarray(entry * BLOCK_BYTES, (entry + 1) * BLOCK_BYTES);
  }
}

function keyOf({ id }: FileVersion, at: number): bigint {
  return BigInt(id) * BigInt(FILE_BYTES_MAX / BLOCK_BYTES) + BigInt(Math.floor(at / BLOCK_BYTES));
}

function loadMadvise() {
  return cFunctions({ madvise: { arguments: ["pointer", "u64", "i32"], return: "i32" } })?.madvise;
}

/** Unlike `performance.now()`, this is the same on all threads. */
function uptimeMs(): number {
  return process.uptime() * 1000;
}
