/**
 * Estimates how many bytes of what was written are still in the store: neither overwritten nor deleted. A checkpoint
 * would copy them all, so it gains nothing while the store only grows, as in a catch-up.
 *
 * To know exactly, each write would have to read the row that it replaces. Instead a sample of the rows is tracked. A
 * row is in it with a probability proportional to its size, by a hash of its key, so every later write to it finds it
 * again. Source: threshold sampling; Duffield, Lund, Thorup, "Learn More, Sample Less" (IEEE Trans. Inf. Theory, 2005).
 */
import { crc32 } from "node:zlib";
import type { KvWrite } from "../../ports/kv.ts";
import { sizeOfWrite } from "./journal-record.ts";

/** Hashes have 30 bits, which V8 keeps as small integers. */
const HASH_RANGE = 2 ** 30;
/** 2^32 divided by the golden ratio: multiplying by it scatters the checksums of similar keys. */
const SCATTER = 0x9e37_79b9;

export class LiveBytes {
  readonly #thresholdBytes: number;
  readonly #salt: number;
  /** The weight in bytes of each sampled row, by key hash. */
  readonly #sample = new Map<number, number>();
  #estimate = 0;

  /** Samples about one row per `thresholdBytes`. `salt` stops clients from crafting keys that are always sampled. */
  constructor(thresholdBytes: number, salt: Uint8Array) {
    this.#thresholdBytes = thresholdBytes;
    this.#salt = crc32(salt);
  }

  /** The estimated live size, in journal bytes. With n rows in the sample it is off by about one part in √n. */
  get estimate(): number {
    return this.#estimate;
  }

  note(writes: readonly KvWrite[]): void {
    for (const write of writes) {
      const hash = Math.imul(crc32(write.key, this.#salt), SCATTER) >>> 2;
      const bytes = write.kind === "put" ? sizeOfWrite(write) : 0;
      const weight = hash / HASH_RANGE < bytes / this.#thresholdBytes ? Math.max(bytes, this.#thresholdBytes) : 0;
      const before = this.#sample.get(hash) ?? 0;
      this.#estimate += weight - before;
      if (weight > 0) this.#sample.set(hash, weight);
      else if (before > 0) this.#sample.delete(hash);
    }
  }
}
