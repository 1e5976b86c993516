/** The reserve of a simulated disk: only a number of bytes, which is subtracted from the free space. */
import type { DiskReserve } from "../../nodes/ports/reserve.ts";
import { DiskFullError, DurabilityError } from "../../shared/disk-errors.ts";
import { RESERVE_BYTES, RESERVE_PARTS } from "../../shared/limits.ts";

const PART_BYTES = RESERVE_BYTES / RESERVE_PARTS;

/** The reserve of a disk that is never full. */
export function plentyOfSpace(): SimReserve {
  return new SimReserve(() => Number.POSITIVE_INFINITY);
}

export class SimReserve implements DiskReserve {
  readonly #unreservedBytes: () => number;
  #parts = 0;
  #isFailing = false;

  readonly #onReleased: () => void;

  /** `unreservedBytes` returns the free space of the disk as if there were no reserve. */
  constructor(unreservedBytes: () => number, onReleased: () => void = () => undefined) {
    this.#unreservedBytes = unreservedBytes;
    this.#onReleased = onReleased;
  }

  /** The simulated disk always knows its space. */
  readonly measure = async (): Promise<void> => {};

  readonly freeBytes = (): number => Math.max(0, this.#unreservedBytes() - this.heldBytes());

  readonly totalBytes = (): number => 0;

  readonly heldBytes = (): number => this.#parts * PART_BYTES;

  readonly isFullyAllocated = (): boolean => this.#parts === RESERVE_PARTS;

  readonly release = async (partsKept = 0): Promise<void> => {
    this.#parts = Math.min(this.#parts, partsKept);
    await Promise.resolve();
    this.#onReleased();
  };

  /** Makes the disk fail whenever the reserve is written. */
  fail(): void {
    this.#isFailing = true;
  }

  readonly take = async (): Promise<void> => {
    if (this.isFullyAllocated()) return;
    if (this.#isFailing) throw new DurabilityError("EIO: the reserve cannot be written");
    if (this.freeBytes() < PART_BYTES) throw new DiskFullError("no space left for the reserve");
    this.#parts += 1;
    await Promise.resolve();
  };
}
