/**
 * A token bucket that allows `perSecond` on average and `burst` at once. The balance may go negative, and refills over
 * time. So a caller that checks `readyInMs` first exceeds the limit by at most one spend, and work that cannot be
 * interrupted can be charged afterwards.
 */
import { invariant } from "../../shared/invariant.ts";

export type Rate = { readonly perSecond: number; readonly burst: number };

/** Times are from one monotonic clock. */
export class TokenBucket {
  readonly #rate: Rate;
  #tokens: number;
  #refilledAtMs: number;

  constructor(rate: Rate, nowMs: number) {
    invariant(rate.perSecond > 0 && rate.burst >= 1, "a bucket lets something through");
    this.#rate = rate;
    this.#tokens = rate.burst;
    this.#refilledAtMs = nowMs;
  }

  spend(count: number, nowMs: number): void {
    this.#refill(nowMs);
    this.#tokens -= count;
  }

  /** Returns the ms until there are `count` tokens, or a full burst if that is fewer; 0 when there are. */
  readyInMs(count: number, nowMs: number): number {
    this.#refill(nowMs);
    const deficit = Math.min(count, this.#rate.burst) - this.#tokens;
    return Math.max(0, (deficit * 1000) / this.#rate.perSecond);
  }

  #refill(nowMs: number): void {
    const elapsedMs = Math.max(0, nowMs - this.#refilledAtMs);
    this.#tokens = Math.min(this.#rate.burst, this.#tokens + (elapsedMs * this.#rate.perSecond) / 1000);
    this.#refilledAtMs = nowMs;
  }
}
