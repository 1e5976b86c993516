/**
 * Serves the newest bytes of a staging file from its slots (shared write buffers). A blob that is pulled through this
 * node is forwarded while it arrives, so its reader need not wait for the write or read the file.
 *
 * Slots that are being written are always available. A few written ones are kept for a reader that lags slightly, but
 * only if the file has a reader and the pool is mostly free, because all uploads share the pool.
 */
import { bufferOf } from "../../../shared/encoding/bytes.ts";
import { invariant } from "../../../shared/invariant.ts";
import { UPLOAD_SLOTS_MAX } from "../../../shared/limits.ts";
import type { Slot, SlotPool } from "./slot-pool.ts";

const KEPT_SLOTS_MAX = 2;
/** If more slots than this are in use across all files, written slots are released at once. */
const BUSY_SLOTS = UPLOAD_SLOTS_MAX / 4;

type Extent = { readonly slot: Slot; readonly start: number; readonly end: number; isWritten: boolean };

export class RecentSlots {
  readonly #pool: SlotPool;
  /** Ordered by file offset. */
  #extents: readonly Extent[] = [];
  #hasReader = false;

  constructor(pool: SlotPool) {
    this.#pool = pool;
  }

  /** Adds the bytes from `start` to `end` of the file; `slot` is about to be written. */
  onWriteStart(slot: Slot, start: number, end: number): void {
    this.#extents = [...this.#extents, { slot, start, end, isWritten: false }];
  }

  /** The worker thread has finished with the slot, so it is kept for readers or released. */
  onWriteDone(slot: Slot): void {
    const extent = this.#extents.find((other) => other.slot === slot);
    invariant(extent !== undefined, "what was written was sent");
    extent.isWritten = true;
    const isKept = this.#hasReader && this.#pool.inUse <= BUSY_SLOTS;
    const onWriteDone = this.#extents.filter((other) => other.isWritten);
    this.#release(onWriteDone.slice(0, isKept ? -KEPT_SLOTS_MAX : onWriteDone.length));
  }

  /** Releases a slot whose write failed, discarding its bytes. */
  onWriteFailed(slot: Slot): void {
    this.#release(this.#extents.filter((other) => other.slot === slot));
  }

  /** Releases the written slots. Those in flight are released when their writes finish. */
  releaseWritten(): void {
    this.#release(this.#extents.filter(({ isWritten }) => isWritten));
  }

  /** Records that the file has a reader, so that some written slots are kept from now on. */
  markHasReader(): void {
    this.#hasReader = true;
  }

  /** Copies bytes from offset `at` of the file on, at most to the end of their slot. @returns how many; 0 for none. */
  copyTo(target: Buffer, at: number): number {
    const extent = this.#extents.find(({ start, end }) => start <= at && at < end);
    if (extent === undefined) return 0;
    return copyFromSlot(extent.slot, target, at - extent.start, extent.end - extent.start);
  }

  #release(extents: readonly Extent[]): void {
    if (extents.length === 0) return;
    this.#extents = this.#extents.filter((extent) => !extents.includes(extent));
    for (const { slot } of extents) this.#pool.give(slot);
  }
}

/** Copies the bytes of a slot from `start` to `end`, as many as fit. @returns how many. */
export function copyFromSlot({ bytes }: Slot, target: Buffer, start: number, end: number): number {
  return bufferOf(bytes).copy(target, 0, start, end);
}
