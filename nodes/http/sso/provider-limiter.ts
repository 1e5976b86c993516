/** Rate-limits identity provider calls made for anonymous clients, per login step so that no step starves another. */
import { LRUCache } from "lru-cache";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Clock } from "../../ports/clock.ts";
import { TokenBucket } from "../../protocol/token-bucket.ts";

const CLIENT_RATES = {
  finishBrowser: { perSecond: 1, burst: 30 },
  startDevice: { perSecond: 0.2, burst: 20 },
  pollDevice: { perSecond: 2, burst: 30 },
} as const;
/** The node-wide rate limit is this multiple of one client's. */
const NODE_RATE_MULTIPLIER = 10;

type Step = keyof typeof CLIENT_RATES;

export class ProviderLimiter {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #clientBuckets = new LRUCache<string, TokenBucket>({ max: 10_000 });
  readonly #nodeBuckets = new Map<Step, TokenBucket>();

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** @throws {RegistryError} `TOOMANYREQUESTS` */
  spend(step: Step, client: string): void {
    const nowMs = this.#clock.monotonicMs();
    const rate = CLIENT_RATES[step];
    const nodeRate = { perSecond: rate.perSecond * NODE_RATE_MULTIPLIER, burst: rate.burst * NODE_RATE_MULTIPLIER };
    const key = `${step} ${client}`;
    const clientBucket = this.#clientBuckets.get(key) ?? new TokenBucket(rate, nowMs);
    this.#clientBuckets.set(key, clientBucket);
    const buckets = [clientBucket, this.#nodeBuckets.getOrInsertComputed(step, () => new TokenBucket(nodeRate, nowMs))];

    const waitMs = Math.max(...buckets.map((bucket) => bucket.readyInMs(1, nowMs)));
    if (waitMs > 0) {
      const retryAfterSeconds = Math.ceil(waitMs / 1000);
      throw new RegistryError("TOOMANYREQUESTS", undefined, { message: "too many login attempts", retryAfterSeconds });
    }
    for (const bucket of buckets) bucket.spend(1, nowMs);
  }
}
