import type { Clock } from "../../ports/clock.ts";

/** Health checks that are further apart are assumed not to come from a load balancer. */
const INTERVAL_MS_MAX = 35_000;
/** Polling for less than this is assumed to be a script that waits for the node to start. */
const POLLED_MS_MIN = 1_000;
/** The share of the grace period that load balancers get to detect a shutdown or a leave. */
const DEREGISTRATION_SHARE = 1 / 4;
const DEREGISTRATION_MS_MAX = 30_000;

/** Records responses to `/healthz/region`, so that the node knows whether load balancers and DNS route to it. */
export class RegionChecks {
  readonly #clock: Clock;
  #passing: { readonly firstMs: number; readonly lastMs: number } | undefined;
  #failingSinceMs: number | undefined;
  #lastMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  record(isPassing: boolean): void {
    const nowMs = this.#clock.monotonicMs();
    if (isPassing) this.#passing = { firstMs: this.#recentPassing()?.firstMs ?? nowMs, lastMs: nowMs };
    this.#failingSinceMs = isPassing ? undefined : (this.#failingSinceMs ?? nowMs);
    this.#lastMs = nowMs;
  }

  /** Whether the last health check failed, recently enough to be in effect. */
  get isReportedUnhealthy(): boolean {
    return this.#failingSinceMs !== undefined && this.#clock.monotonicMs() - this.#lastMs <= INTERVAL_MS_MAX;
  }

  /** Returns the rest of the time that a load balancer gets to detect a failing check; 0 if none is polling. */
  noticeLeftMs(graceMs: number): number {
    const noticeMs = Math.min(DEREGISTRATION_MS_MAX, graceMs * DEREGISTRATION_SHARE);
    const passing = this.#recentPassing();
    if (passing === undefined || passing.lastMs - passing.firstMs < POLLED_MS_MIN) return 0;
    const nowMs = this.#clock.monotonicMs();
    return Math.max(0, (this.#failingSinceMs ?? nowMs) + noticeMs - nowMs);
  }

  #recentPassing(): { readonly firstMs: number; readonly lastMs: number } | undefined {
    const isRecent = this.#passing !== undefined && this.#clock.monotonicMs() - this.#passing.lastMs <= INTERVAL_MS_MAX;
    return isRecent ? this.#passing : undefined;
  }
}
