/** Fetches an upstream's lists of tags and referrers, and caches them briefly so that paging costs one request. */
import { LRUCache } from "lru-cache";
import type { JsonObject } from "../../../shared/encoding/json.ts";
import { MalformedFieldError } from "../../../shared/encoding/json-fields.ts";
import { isSupported, parseDescriptor } from "../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Tag } from "../../../shared/oci/reference.ts";
import type { UpstreamRepository } from "../../../shared/policy/sections/upstreams.ts";
import { forEachYielding } from "../../cluster/runtime/for-each-yielding.ts";
import { sortUnique } from "../../cluster/runtime/sort-unique.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Referrer } from "../../storage/reader/lists.ts";
import { type AbsenceDeps, locationOfReferrers, recordLookups } from "./absent-attachments.ts";
import { keyOf, type SharedCall, SharedCalls, type SharedCallsDeps, settledCall } from "./shared-calls.ts";

/** How long a list is cached, unless the upstream's `tagTtl` is shorter. */
const CACHE_TTL_MS = 30_000;
const CACHE_BYTES_MAX = 16 * 1024 * 1024;
const LIST_OVERHEAD_BYTES = 1_024;
const ENTRY_OVERHEAD_BYTES = 64;
/** A long timeout for the first page: no pull waits for it, and the cached tags alone would mislead an update bot. */
const TAGS_SOFT_TIMEOUT_MS = 10_000;

type Deps = SharedCallsDeps & AbsenceDeps & { readonly clock: Clock };

export class UpstreamLists {
  readonly #deps: Deps;
  readonly #tags: ListCache<readonly Tag[] | undefined>;
  readonly #referrers: ListCache<readonly Referrer[]>;

  constructor(deps: Deps) {
    this.#deps = deps;
    this.#tags = new ListCache(deps, (tags) => bytesOf(tags ?? []), TAGS_SOFT_TIMEOUT_MS);
    this.#referrers = new ListCache(deps, (referrers) => bytesOf(referrers.map(({ descriptor }) => descriptor)));
  }

  /** Lists the upstream's tags in byte order; `undefined` if it has no such repository. */
  tags(from: UpstreamRepository): SharedCall<readonly Tag[] | undefined> {
    return this.#tags.get(from, "", async (signal, onProgress) => {
      const tags = await this.#deps.upstreamAccess.tags(from, signal, onProgress);
      return tags && (await sortUnique(this.#deps.timers, tags));
    });
  }

  referrers(from: UpstreamRepository, subject: Digest): SharedCall<readonly Referrer[]> {
    return this.#referrers.get(from, subject, async (signal) => {
      const referrers: Referrer[] = [];
      const listed = await this.#deps.upstreamAccess.referrers(from, subject, signal);
      await forEachYielding(this.#deps.timers, listed, (json) => referrers.push(...asReferrer(json)));
      await recordLookups(this.#deps, from, [{ ...locationOfReferrers(subject), isAbsent: listed.length === 0 }]);
      return inDigestOrder(referrers);
    });
  }
}

class ListCache<List> {
  readonly #calls: SharedCalls<List>;
  readonly #clock: Clock;
  readonly #cache: LRUCache<string, { readonly value: List; readonly atMs: number }>;

  constructor(deps: Deps, sizeOf: (list: List) => number, softTimeoutMs?: number) {
    this.#calls = new SharedCalls(deps, softTimeoutMs);
    this.#clock = deps.clock;
    this.#cache = new LRUCache({ maxSize: CACHE_BYTES_MAX, sizeCalculation: ({ value }) => sizeOf(value) });
  }

  get(
    from: UpstreamRepository,
    item: string,
    load: (signal: AbortSignal, onProgress: () => void) => Promise<List>,
  ): SharedCall<List> {
    const key = keyOf(from, item);
    const cached = from.rule.allow.matches(from.remote) ? this.#cache.get(key) : undefined;
    if (cached !== undefined && this.#clock.monotonicMs() - cached.atMs < Math.min(CACHE_TTL_MS, from.rule.tagTtlMs)) {
      return settledCall(cached);
    }
    return this.#calls.join(from, item, async (signal, _keepWaiting, onProgress) => {
      const value = await load(signal, onProgress);
      this.#cache.set(key, { value, atMs: this.#clock.monotonicMs() });
      return value;
    });
  }
}

/** Sorts and deduplicates by digest. The later duplicate wins. */
export function inDigestOrder(referrers: readonly Referrer[]): readonly Referrer[] {
  const distinct = new Map(referrers.map((referrer) => [referrer.digest, referrer]));
  return [...distinct.values()].toSorted((left, right) => (left.digest < right.digest ? -1 : 1));
}

/** Drops invalid descriptors, and fields such as `urls`, which would send the client elsewhere. */
function asReferrer(json: JsonObject): readonly Referrer[] {
  try {
    const parsed = parseDescriptor(json, "a referrer");
    if (!isSupported(parsed)) return [];
    const { mediaType, digest, size, artifactType, annotations } = parsed;
    const descriptor = Buffer.from(JSON.stringify({ mediaType, digest, size, artifactType, annotations }));
    return [{ digest, artifactType: artifactType ?? "", descriptor }];
  } catch (cause) {
    if (cause instanceof MalformedFieldError) return [];
    throw cause;
  }
}

function bytesOf(entries: readonly { readonly length: number }[]): number {
  return entries.reduce((sum, { length }) => sum + ENTRY_OVERHEAD_BYTES + length, LIST_OVERHEAD_BYTES);
}
