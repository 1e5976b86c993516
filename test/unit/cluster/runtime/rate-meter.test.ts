import { expect, test } from "vitest";
import { RATE_PERIOD_MS, RateMeter } from "../../../../nodes/cluster/runtime/rate-meter.ts";

/** Returns the rate after each phase, in which so many bytes arrive at the end of every second. */
function ratesAfter(...phases: readonly (readonly [seconds: number, bytesPerSecond: number])[]): number[] {
  let nowMs = 0;
  const meter = new RateMeter({ monotonicMs: () => nowMs });
  return phases.map(([seconds, bytes]) => {
    for (let second = 0; second < seconds; second += 1) {
      nowMs += 1000;
      if (bytes > 0) meter.add(bytes);
    }
    return meter.bytesPerSecond;
  });
}

const PERIOD = RATE_PERIOD_MS / 1000;

test("the rate follows a change within two periods", () => {
  const [fast = 0, slow = 0] = ratesAfter([60, 1_000_000], [2 * PERIOD, 1_000]);

  expect([fast / 1_000_000, slow / 1_000]).toEqual([expect.closeTo(1, 0), expect.closeTo(1, 0)]);
});

test("the rate is 0 after a whole period without a byte, and not before", () => {
  const [, pausing, stalled] = ratesAfter([5, 1_000], [PERIOD - 1, 0], [1, 0]);

  expect(pausing).toBeGreaterThan(0);
  expect(stalled).toBe(0);
});

test("a standstill of an hour does not lower the rate after it", () => {
  const [, , resumed = 0] = ratesAfter([5, 1_000], [3_600, 0], [8, 1_000]);

  expect(resumed / 1_000).toBeCloseTo(1, 0);
});
