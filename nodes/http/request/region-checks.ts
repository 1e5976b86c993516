import type { Clock } from "../../ports/clock.ts";

/** Checks that are further apart do not come from a balancer. */
const INTERVAL_MS_MAX = 35_000;
/** Checks that end sooner come from a script that waits for a start. */
const POLLED_MS_MIN = 1_000;

/** Remembers the answers to `/healthz/region`, so that the node knows what balancers and DNS servers take it for. */
export class RegionChecks {
  readonly #clock: Clock;
  #green: { readonly firstMs: number; readonly lastMs: number } | undefined;
  #redSinceMs: number | undefined;
  #lastMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  note(isGreen: boolean): void {
    const nowMs = this.#clock.monotonicMs();
    if (isGreen) this.#green = { firstMs: this.#recentGreen()?.firstMs ?? nowMs, lastMs: nowMs };
    this.#redSinceMs = isGreen ? undefined : (this.#redSinceMs ?? nowMs);
    this.#lastMs = nowMs;
  }

  /** Whether the last answer was red, and recent enough to be in effect. */
  get isSeenRed(): boolean {
    return this.#redSinceMs !== undefined && this.#clock.monotonicMs() - this.#lastMs <= INTERVAL_MS_MAX;
  }

  /** Returns how much of `noticeMs` is left since the check turned red; 0 if nobody polls it. */
  noticeLeftMs(noticeMs: number): number {
    const green = this.#recentGreen();
    if (green === undefined || green.lastMs - green.firstMs < POLLED_MS_MIN) return 0;
    const nowMs = this.#clock.monotonicMs();
    return Math.max(0, (this.#redSinceMs ?? nowMs) + noticeMs - nowMs);
  }

  #recentGreen(): { readonly firstMs: number; readonly lastMs: number } | undefined {
    const isRecent = this.#green !== undefined && this.#clock.monotonicMs() - this.#green.lastMs <= INTERVAL_MS_MAX;
    return isRecent ? this.#green : undefined;
  }
}
