import type { Clock } from "../../ports/clock.ts";

/**
 * Returns the ms until a periodic pass is due that last ran at the Unix time `lastMs`. If that is in the future, the
 * clock is or was wrong, and the pass is due now: otherwise each restart would postpone it again.
 */
export function untilDueMs(clock: Clock, lastMs: number, periodMs: number): number {
  const ageMs = clock.wallMs() - lastMs;
  return ageMs < 0 ? 0 : Math.max(0, periodMs - ageMs);
}

/**
 * Returns `periodMs`, shortened so that it ends on a whole second of the monotonic clock, or on a whole period if that
 * is shorter. This coalesces timers: waking the process costs more than most periodic work does.
 */
export function alignDelayMs(clock: Clock, periodMs: number): number {
  return Math.ceil(periodMs - (clock.monotonicMs() % Math.min(periodMs, 1_000)));
}
