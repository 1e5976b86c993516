/**
 * The latest bytes of one file that are still in slots, for readers that follow closely. A blob that is pulled through
 * this node is sent on while it arrives. From here its reader gets the bytes without waiting for the thread that writes
 * them, and without the file system.
 *
 * A slot that is on its way to the thread is here anyway. A few written ones are kept for a reader that is a little
 * behind, but only while somebody reads at all and the pool has plenty: slots are for everybody, and a kept one helps
 * only one file.
 */
import { bufferOf } from "../../../shared/encoding/bytes.ts";
import { invariant } from "../../../shared/invariant.ts";
import { UPLOAD_SLOTS_MAX } from "../../../shared/limits.ts";
import type { Slot, SlotPool } from "./slot-pool.ts";

const KEPT_SLOTS_MAX = 2;
/** Number of slots in use, for all files, above which none is kept. */
const BUSY_SLOTS = UPLOAD_SLOTS_MAX / 4;

type Piece = { readonly slot: Slot; readonly start: number; readonly end: number; isWritten: boolean };

export class RecentSlots {
  readonly #pool: SlotPool;
  /** In the order of their places in the file. */
  #pieces: readonly Piece[] = [];
  #isFollowed = false;

  constructor(pool: SlotPool) {
    this.#pool = pool;
  }

  /** Adds the bytes from `start` to `end` of the file; `slot` is about to be written. */
  sent(slot: Slot, start: number, end: number): void {
    this.#pieces = [...this.#pieces, { slot, start, end, isWritten: false }];
  }

  /** The slot was written, and nobody else uses it. */
  written(slot: Slot): void {
    const piece = this.#pieces.find((other) => other.slot === slot);
    invariant(piece !== undefined, "what was written was sent");
    piece.isWritten = true;
    const isKept = this.#isFollowed && this.#pool.inUse <= BUSY_SLOTS;
    const written = this.#pieces.filter((other) => other.isWritten);
    this.#giveBack(written.slice(0, isKept ? -KEPT_SLOTS_MAX : written.length));
  }

  /** The slot could not be written: its bytes are gone. */
  failed(slot: Slot): void {
    this.#giveBack(this.#pieces.filter((other) => other.slot === slot));
  }

  /** Gives back the slots that were kept. Those on their way come back by themselves. */
  forget(): void {
    this.#giveBack(this.#pieces.filter(({ isWritten }) => isWritten));
  }

  /** Somebody reads while bytes arrive: from now on some slots are kept. */
  follow(): void {
    this.#isFollowed = true;
  }

  /** Copies bytes from offset `at` of the file on, at most to the end of their slot. @returns how many; 0 for none. */
  copyTo(target: Buffer, at: number): number {
    const piece = this.#pieces.find(({ start, end }) => start <= at && at < end);
    if (piece === undefined) return 0;
    return copyOf(piece.slot, target, at - piece.start, piece.end - piece.start);
  }

  #giveBack(pieces: readonly Piece[]): void {
    if (pieces.length === 0) return;
    this.#pieces = this.#pieces.filter((piece) => !pieces.includes(piece));
    for (const { slot } of pieces) this.#pool.give(slot);
  }
}

/** Copies the bytes of a slot from `start` to `end`, as many as fit. @returns how many. */
export function copyOf({ bytes }: Slot, target: Buffer, start: number, end: number): number {
  return bufferOf(bytes).copy(target, 0, start, end);
}
