import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import type { Clock } from "../../ports/clock.ts";

const PIECE_BYTES_MIN = 128 * 1024;
const NEXT_PIECE_MS = 2_000;

/** Notices downloads that take many requests, as an edge's do. A stop that finished only the running ones would break them. */
export class RangedDownloads {
  readonly #clock: Clock;
  #nextPieceDueMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  note({ start, end }: ByteSpan, size: number): void {
    if (end < size && end - start >= PIECE_BYTES_MIN) this.#nextPieceDueMs = this.#clock.monotonicMs() + NEXT_PIECE_MS;
  }

  /** Returns for how long a further request is still expected. */
  leftMs(): number {
    return Math.max(0, this.#nextPieceDueMs - this.#clock.monotonicMs());
  }
}
