/**
 * Limits how many bytes of ops a publisher may send ahead of what its subscriber has applied. Without a limit, a
 * publisher faster than the subscriber's disk would fill the subscriber's memory. HTTP/2's window is not enough,
 * because one stream that is slow to apply would take the window of the whole connection.
 *
 * The grant is a running total, so only the newest one matters: the bytes applied, plus a window. The window halves
 * when ops waited longer than `QUEUE_MS_MAX` for the disk, and doubles when they did not.
 */
import { invariant } from "../../../shared/invariant.ts";
import { OP_BATCH_BYTES_MAX, OP_CREDIT_BYTES } from "../../../shared/limits.ts";

export const QUEUE_MS_MAX = 200;
/** Minimum window: one full batch, or the publisher could never send. */
export const CREDIT_BYTES_MIN = OP_BATCH_BYTES_MAX;
const BATCH_OVERHEAD_BYTES = 64;

invariant(CREDIT_BYTES_MIN * 4 <= OP_CREDIT_BYTES, "the window can shrink");

/** Returns the bytes that both ends count for a batch. */
export function creditOf({ ops }: { readonly ops: readonly Uint8Array[] }): number {
  return ops.reduce((bytes, op) => bytes + op.length, BATCH_OVERHEAD_BYTES);
}

export class Credit {
  #received = 0;
  #applied = 0;
  #windowBytes = OP_CREDIT_BYTES;
  #granted = OP_CREDIT_BYTES;

  /** Counts received bytes. @returns whether they were within the grant, which the last batch may exceed. */
  receive(bytes: number): boolean {
    const isCovered = this.#received < this.#granted;
    this.#received += bytes;
    return isCovered;
  }

  /** Counts bytes that became durable after `queuedMs`. @returns the new grant, if it is worth sending. */
  apply(bytes: number, queuedMs: number): number | undefined {
    this.#applied += bytes;
    this.#windowBytes =
      queuedMs > QUEUE_MS_MAX
        ? Math.max(CREDIT_BYTES_MIN, this.#windowBytes / 2)
        : Math.min(OP_CREDIT_BYTES, this.#windowBytes * 2);
    const total = Math.floor(this.#applied + this.#windowBytes);
    const isWorthSending = total - this.#granted >= this.#windowBytes / 4 || this.#received >= this.#granted;
    if (!isWorthSending || total <= this.#granted) return undefined;
    this.#granted = total;
    return total;
  }
}
