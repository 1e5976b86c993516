/**
 * Keeps `follow` rules from using up an upstream's rate limit, which clients need for images that are not cached yet.
 *
 * Only the GET of a manifest is metered. A HEAD is free and reports what is left, and an answer without the headers
 * means that the repository or the account has no limit. Source: Docker's manual, "Docker Hub pull usage and limits".
 */

import { LRUCache } from "lru-cache";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import type { Ports } from "../../ports/ports.ts";
import type { UpstreamSource } from "../../ports/upstream-source.ts";

const RESERVED_PERCENT = 20;
/** For an upstream that reports the remaining requests but not the limit. */
const ASSUMED_LIMIT = 50;
/** How long a rate limit read by a HEAD is reused. Thousands of a repository's tags may wait for the same answer. */
const RECHECK_MS = 30_000;
const REPOSITORIES_MAX = 10_000;

type RateLimitReserveDeps = Pick<Ports, "upstreams" | "clock">;

export class RateLimitReserve {
  readonly #deps: RateLimitReserveDeps;
  /** In-flight requests by upstream URL, which its rate limit headers do not reflect yet. */
  readonly #inFlight = new Map<string, number>();
  readonly #lastHeadAtMs = new LRUCache<string, number>({ max: REPOSITORIES_MAX });

  constructor(deps: RateLimitReserveDeps) {
    this.#deps = deps;
  }

  /**
   * Admits one metered request for `source.remote`, the upstream repository. Dispose of the result after the response.
   * @throws {UpstreamError} `limited` if only the reserve is left, or the failure of `sendHead`.
   */
  async admit(source: UpstreamSource, sendHead: () => Promise<unknown>): Promise<Disposable> {
    const { clock } = this.#deps;
    const key = `${source.url} ${source.remote}`;
    const ageMs = clock.monotonicMs() - (this.#lastHeadAtMs.get(key) ?? Number.NEGATIVE_INFINITY);
    if (ageMs >= RECHECK_MS && this.#refusalReason(source) !== undefined) {
      await sendHead();
      this.#lastHeadAtMs.set(key, clock.monotonicMs());
    }
    const refusal = this.#refusalReason(source);
    if (refusal !== undefined) throw new UpstreamError("limited", refusal, RECHECK_MS);

    this.#addInFlight(source, 1);
    return { [Symbol.dispose]: () => this.#addInFlight(source, -1) };
  }

  /** Forces a new HEAD request, to read the rate limit, before the next refusal. */
  forceRateLimitCheck(): void {
    this.#lastHeadAtMs.clear();
  }

  #refusalReason({ url, remote }: UpstreamSource): string | undefined {
    const rateLimit = this.#deps.upstreams?.loaded?.rateLimit(url, remote);
    if (rateLimit === undefined) return undefined;
    const reserved = Math.floor(((rateLimit.limit ?? ASSUMED_LIMIT) * RESERVED_PERCENT) / 100);
    if (rateLimit.remaining - (this.#inFlight.get(url) ?? 0) > reserved) return undefined;
    return `its rate limit is nearly used up, and the last ${reserved} pulls are left to clients; copying resumes when it allows more`;
  }

  #addInFlight({ url }: UpstreamSource, change: number): void {
    this.#inFlight.set(url, (this.#inFlight.get(url) ?? 0) + change);
  }
}
