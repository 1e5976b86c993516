/** Decides whether a background copy, for which no client waits, may download its blob from an upstream. */
import { LRUCache } from "lru-cache";
import { backoffMs } from "../../../../shared/backoff.ts";
import { isBlockedAtUpstream, type UpstreamError } from "../../../../shared/cluster/upstream-error.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Metadata } from "../../../storage/metadata/metadata.ts";
import { isReachable, type PeerDirectory } from "../../membership/peer-directory.ts";
import type { CachedBlob } from "./cached-blobs.ts";

/** Backoff for a missing or corrupt upstream blob. Neither is fixed soon, and the latter costs a full download. */
const RETRY = { firstMs: 10_000, maxMs: 60 * 60_000 };
const PAUSES_MAX = 10_000;
const RECENT_MS = 60 * 60_000;

type BackgroundFetchesDeps = {
  readonly metadata: Pick<Metadata, "self">;
  readonly directory: Pick<PeerDirectory, "peers">;
  readonly clock: Clock;
};

type Pause = { readonly failures: number; readonly untilMs: number };

export class BackgroundFetches {
  readonly #deps: BackgroundFetchesDeps;
  readonly #pauses = new LRUCache<string, Pause>({ maxSize: PAUSES_MAX, sizeCalculation: () => 1 });

  constructor(deps: BackgroundFetchesDeps) {
    this.#deps = deps;
  }

  /** A partitioned region assigns every image to itself, but must not download the whole cache again. */
  mayBeOnUnreachableNode({ authors, cachedAtMs }: CachedBlob): boolean {
    const { metadata, directory, clock } = this.#deps;
    if (authors.includes(metadata.self.node) || clock.wallMs() - cachedAtMs < RECENT_MS) return false;
    return !directory.peers().every(isReachable);
  }

  isPaused(blob: CachedBlob): boolean {
    const pause = this.#pauses.get(keyOf(blob));
    return pause !== undefined && this.#deps.clock.monotonicMs() < pause.untilMs;
  }

  noteFailure(blob: CachedBlob, error: UpstreamError): void {
    if (["unreachable", "limited"].includes(error.kind) || isBlockedAtUpstream(error) || this.isPaused(blob)) return;
    const failures = (this.#pauses.get(keyOf(blob))?.failures ?? 0) + 1;
    this.#pauses.set(keyOf(blob), { failures, untilMs: this.#deps.clock.monotonicMs() + backoffMs(RETRY, failures) });
  }
}

function keyOf({ from, digest, size }: CachedBlob): string {
  return `${from.rule.url} ${from.remote} ${digest} ${size}`;
}
