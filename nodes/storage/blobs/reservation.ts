/** What one writer still needs of the disk. `disk-account.ts` grants it, and checks each write against the others. */
import { UPLOAD_FREE_BYTES_MIN } from "../../../shared/limits.ts";
import type { Staging } from "../../ports/staging.ts";

/** Background work stops well before pushes are refused, because most pushes do not declare their size. */
export const COPY_FREE_BYTES_MIN = 2 * UPLOAD_FREE_BYTES_MIN;
/** Lazy copies are evicted before free space is so low that background work has to stop. */
export const EVICTION_FREE_BYTES_MIN = 2 * COPY_FREE_BYTES_MIN;

/** A writer must leave `marginBytes` free, and also what those of a lower `rank` have reserved. */
export const SPACE_PRIORITIES = {
  upload: { rank: 0, marginBytes: UPLOAD_FREE_BYTES_MIN },
  /** A download that somebody waits for, or that restores a lost copy. */
  transfer: { rank: 1, marginBytes: UPLOAD_FREE_BYTES_MIN },
  /** Copies that can wait, scans and deltas. */
  background: { rank: 2, marginBytes: COPY_FREE_BYTES_MIN },
  /** A download that a client may soon ask for. Nothing is deleted for it. */
  prefetch: { rank: 3, marginBytes: EVICTION_FREE_BYTES_MIN },
} as const;

export type SpacePriority = keyof typeof SPACE_PRIORITIES;

/** An upload that has sent nothing for this long holds no space. */
export const RESERVATION_IDLE_MS = 10_000;
/** An upload holds at most what it would send in this time at its average rate, so a trickle holds little. */
const RESERVATION_HORIZON_MS = 24 * 3_600_000;

export type Reservation = Disposable & {
  /**
   * Reserves `bytes` more than have been written, instead of any earlier amount. Frees nothing.
   * @throws {OutOfSpaceError} if they would not fit even after reclaiming all that is possible.
   */
  readonly reserve: (bytes: number) => Promise<void>;
  /** Makes room for the bytes, reserved or not, and appends them. @throws {OutOfSpaceError} */
  readonly append: (file: Pick<Staging, "append" | "settle">, bytes: Uint8Array) => Promise<void>;
  /** Like `append`, for bytes that the caller writes next. */
  readonly spend: (bytes: number) => Promise<void>;
  /** Whether it is for background work, and was refused. */
  readonly hasYielded: () => boolean;
};

/** The account's record of a reservation. */
export class ReservedSpace {
  readonly priority: SpacePriority;
  remainingBytes = 0;
  writtenBytes = 0;
  wasRefused = false;
  /** Whether a write is waiting for room or for the disk, which is not the sender's idleness. */
  isWriting = false;
  /** The writes since the last idle period. */
  #burst = { bytes: 0, firstMs: Number.NEGATIVE_INFINITY, lastMs: Number.NEGATIVE_INFINITY };

  constructor(priority: SpacePriority) {
    this.priority = priority;
  }

  /** Whether it is an upload whose bytes have not begun, or have stopped, to arrive. */
  isIdle(nowMs: number): boolean {
    return this.priority === "upload" && !this.isWriting && nowMs - this.#burst.lastMs > RESERVATION_IDLE_MS;
  }

  /** Returns what others must leave free. An upload's size is only a client's claim, so its progress limits that. */
  heldBytes(nowMs: number): number {
    if (this.priority !== "upload") return this.remainingBytes;
    if (this.isIdle(nowMs)) return 0;
    const bytesPerMs = this.#burst.bytes / Math.max(RESERVATION_IDLE_MS, nowMs - this.#burst.firstMs);
    return Math.min(this.remainingBytes, Math.floor(bytesPerMs * RESERVATION_HORIZON_MS));
  }

  beginWrite(nowMs: number): void {
    if (this.isIdle(nowMs)) this.#burst = { bytes: 0, firstMs: nowMs, lastMs: nowMs };
    this.isWriting = true;
  }

  countWritten(bytes: number): void {
    this.remainingBytes = Math.max(0, this.remainingBytes - bytes);
    this.writtenBytes += bytes;
    this.#burst.bytes += bytes;
  }

  endWrite(nowMs: number): void {
    this.isWriting = false;
    this.#burst.lastMs = nowMs;
  }
}
