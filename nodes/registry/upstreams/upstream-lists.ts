/** An upstream's lists of tags and referrers. They are kept in memory for a moment, so that paging costs one request. */
import { LRUCache } from "lru-cache";
import type { JsonObject } from "../../../shared/encoding/json.ts";
import { MalformedFieldError } from "../../../shared/encoding/json-fields.ts";
import { isSupported, parseDescriptor } from "../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Tag } from "../../../shared/oci/reference.ts";
import type { UpstreamRepository } from "../../../shared/policy/sections/upstreams.ts";
import { inByteOrder } from "../../cluster/runtime/in-byte-order.ts";
import { visitAll } from "../../cluster/runtime/visit-all.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Referrer } from "../../storage/reader/lists.ts";
import { type AbsenceDeps, noteAnswers, placeOfReferrers } from "./absent-attachments.ts";
import { endedWith, keyOf, type SharedCall, SharedCalls, type SharedCallsDeps } from "./shared-calls.ts";

/** Unless `tagTtl` is shorter. */
const KEPT_MS = 30_000;
const KEPT_BYTES_MAX = 16 * 1024 * 1024;
const LIST_BYTES = 1_024;
const ENTRY_BYTES = 64;
/** For the first page. No pull waits for a list, and the cached tags alone would mislead an update bot. */
const TAGS_PATIENCE_MS = 10_000;

type Deps = SharedCallsDeps & AbsenceDeps & { readonly clock: Clock };

export class UpstreamLists {
  readonly #deps: Deps;
  readonly #tags: KeptLists<readonly Tag[] | undefined>;
  readonly #referrers: KeptLists<readonly Referrer[]>;

  constructor(deps: Deps) {
    this.#deps = deps;
    this.#tags = new KeptLists(deps, (tags) => bytesOf(tags ?? []), TAGS_PATIENCE_MS);
    this.#referrers = new KeptLists(deps, (referrers) => bytesOf(referrers.map(({ descriptor }) => descriptor)));
  }

  /** In byte order; `undefined` if the upstream has no such repository. */
  tags(from: UpstreamRepository): SharedCall<readonly Tag[] | undefined> {
    return this.#tags.get(from, "", async (signal, onProgress) => {
      const tags = await this.#deps.upstreamAccess.tags(from, signal, onProgress);
      return tags && (await inByteOrder(this.#deps.timers, tags));
    });
  }

  /** In byte order of digests. */
  referrers(from: UpstreamRepository, subject: Digest): SharedCall<readonly Referrer[]> {
    return this.#referrers.get(from, subject, async (signal) => {
      const referrers: Referrer[] = [];
      const listed = await this.#deps.upstreamAccess.referrers(from, subject, signal);
      await visitAll(this.#deps.timers, listed, (json) => referrers.push(...asReferrer(json)));
      await noteAnswers(this.#deps, from, [{ ...placeOfReferrers(subject), isAbsent: listed.length === 0 }]);
      return inDigestOrder(referrers);
    });
  }
}

class KeptLists<List> {
  readonly #calls: SharedCalls<List>;
  readonly #clock: Clock;
  readonly #kept: LRUCache<string, { readonly value: List; readonly atMs: number }>;

  constructor(deps: Deps, sizeOf: (list: List) => number, patienceMs?: number) {
    this.#calls = new SharedCalls(deps, patienceMs);
    this.#clock = deps.clock;
    this.#kept = new LRUCache({ maxSize: KEPT_BYTES_MAX, sizeCalculation: ({ value }) => sizeOf(value) });
  }

  get(
    from: UpstreamRepository,
    item: string,
    ask: (signal: AbortSignal, onProgress: () => void) => Promise<List>,
  ): SharedCall<List> {
    const key = keyOf(from, item);
    const kept = from.rule.allow.matches(from.remote) ? this.#kept.get(key) : undefined;
    if (kept !== undefined && this.#clock.monotonicMs() - kept.atMs < Math.min(KEPT_MS, from.rule.tagTtlMs)) {
      return endedWith(kept);
    }
    return this.#calls.join(from, item, async (signal, _keepWaiting, onProgress) => {
      const value = await ask(signal, onProgress);
      this.#kept.set(key, { value, atMs: this.#clock.monotonicMs() });
      return value;
    });
  }
}

/** Of two with the same digest, the later one stays. */
export function inDigestOrder(referrers: readonly Referrer[]): readonly Referrer[] {
  const distinct = new Map(referrers.map((referrer) => [referrer.digest, referrer]));
  return [...distinct.values()].toSorted((left, right) => (left.digest < right.digest ? -1 : 1));
}

/** Leaves out what is no descriptor, and fields such as `urls`, which would send the client elsewhere. */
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
  return entries.reduce((sum, { length }) => sum + ENTRY_BYTES + length, LIST_BYTES);
}
