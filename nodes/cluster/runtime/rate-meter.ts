import type { Clock } from "../../ports/clock.ts";

/** The rate is the mean of one to two such periods. A whole period without a byte makes it 0. */
export const RATE_PERIOD_MS = 10_000;
/** A shorter time would turn the first chunk into a huge rate. */
const MEASURED_MS_MIN = 1_000;

type Sample = { readonly atMs: number; readonly bytes: number };

/** Measures how fast bytes have been arriving lately, for display. */
export class RateMeter {
  readonly #clock: Pick<Clock, "monotonicMs">;
  #older: Sample;
  #newer: Sample;
  #latest: Sample;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
    this.#latest = { atMs: clock.monotonicMs(), bytes: 0 };
    this.#older = this.#latest;
    this.#newer = this.#latest;
  }

  /** Whether no byte has arrived for a whole period. */
  get isIdle(): boolean {
    return this.#clock.monotonicMs() - this.#latest.atMs >= RATE_PERIOD_MS;
  }

  get bytesPerSecond(): number {
    if (this.isIdle) return 0;
    const elapsedMs = Math.max(MEASURED_MS_MIN, this.#clock.monotonicMs() - this.#older.atMs);
    return Math.ceil(((this.#latest.bytes - this.#older.bytes) * 1000) / elapsedMs);
  }

  add(bytes: number): void {
    const before = { atMs: this.#clock.monotonicMs(), bytes: this.#latest.bytes };
    if (before.atMs - this.#newer.atMs >= RATE_PERIOD_MS) {
      // The time of a standstill says nothing about the rate after it.
      this.#older = this.isIdle ? before : this.#newer;
      this.#newer = before;
    }
    this.#latest = { atMs: before.atMs, bytes: before.bytes + bytes };
  }
}
