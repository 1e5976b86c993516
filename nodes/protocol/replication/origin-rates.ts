/**
 * Limits how fast this node accepts each origin's ops from streams. A node refuses its own clients that write too much
 * (`WriteRate`). If one does not, because it is broken or a modified build, it must not keep every disk of the cluster
 * busy. Nothing is dropped, because every node would have to fetch it later at the same cost. Instead the stream is not
 * read while the origin is ahead of its rate, and flow control holds the sender back.
 *
 * Where relays pass on the ops of many origins, the relay itself accepts the fast one at this rate. So what it forwards
 * has the right pace already, and the other origins on the same stream do not wait.
 */
import type { Origin } from "../../../shared/cluster/identity.ts";
import { type Rate, TokenBucket } from "../token-bucket.ts";

export class OriginRates {
  readonly #rate: Rate;
  readonly #buckets = new Map<Origin, TokenBucket>();
  readonly #slowedUntilMs = new Map<Origin, number>();

  constructor(rate: Rate) {
    this.#rate = rate;
  }

  /** Counts new ops of `origin`. @returns when throttling ends, or `undefined` if the origin is within its rate. */
  take(origin: Origin, ops: number, nowMs: number): number | undefined {
    const bucket = this.#buckets.get(origin) ?? new TokenBucket(this.#rate, nowMs);
    this.#buckets.set(origin, bucket);
    bucket.spend(ops, nowMs);
    const waitMs = bucket.readyInMs(1, nowMs);
    if (waitMs === 0) return undefined;
    this.#slowedUntilMs.set(origin, nowMs + waitMs);
    return nowMs + waitMs;
  }

  /** Returns the end of the origin's last wait; minus infinity when it never had to wait. */
  slowedUntilMs(origin: Origin): number {
    return this.#slowedUntilMs.get(origin) ?? Number.NEGATIVE_INFINITY;
  }
}
