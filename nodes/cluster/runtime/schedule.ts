import type { Clock } from "../../ports/clock.ts";

/**
 * Returns the ms until a periodic pass is due that last ran at the Unix time `lastMs`. A time in the future means that
 * the clock is wrong, or was. The pass is due then, or each restart would postpone it again.
 */
export function untilDueMs(clock: Clock, lastMs: number, periodMs: number): number {
  const ageMs = clock.wallMs() - lastMs;
  return ageMs < 0 ? 0 : Math.max(0, periodMs - ageMs);
}
