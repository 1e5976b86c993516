/** Decides when and how much to evict: barred copies at once, lazy ones beyond the cache size or when the disk is short. */

import { formatSize } from "../../../shared/format.ts";
import { modeInRule } from "../../../shared/policy/sections/replication.ts";
import { COPY_FREE_BYTES_MIN } from "../placement/disk-budget.ts";
import { removalState } from "./barrier.ts";
import { evictCopies } from "./evict-copies.ts";
import type { GcDeps } from "./gc-deps.ts";
import { findSurplus, type SurplusCopy } from "./surplus.ts";

/** Lazy copies make room before the reconciler has to pause. */
export const EVICTION_FREE_BYTES_MIN = 2 * COPY_FREE_BYTES_MIN;
const BACKOFF_STEP_MS = 2_000;
const BACKOFF_MS_MAX = 5 * 60_000;
const BATCH_COPIES = 128;

export class Evictor {
  /** Why the last pass left copies that should go. */
  waitReason: string | undefined;
  readonly #deps: GcDeps;
  /** The placement that the last pass saw, and the count of stored bytes at which the cache may be full. */
  #last: { readonly version: string; readonly fullAtBytes: number; readonly retryAtMs: number } | undefined;
  #backoffMs = 0;

  constructor(deps: GcDeps) {
    this.#deps = deps;
  }

  /** Whether a pass may find something to do. Cheap. */
  get isDue(): boolean {
    const { placement, blobs } = this.#deps;
    if (this.#last?.version !== placement.map.version) return true;
    if (blobs.pins.nowMs() < this.#last.retryAtMs) return false;
    return this.waitReason !== undefined || blobs.committedBytes > this.#last.fullAtBytes || this.#diskShortfall() > 0;
  }

  async run(isDryRun: boolean, onEvicted: (copy: SurplusCopy) => void, signal: AbortSignal): Promise<void> {
    const { config, placement, blobs, policy } = this.#deps;
    if (removalState(this.#deps).state !== "on") return;
    const { version } = placement.map;
    const { committedBytes } = blobs;
    const surplus = await this.#findSurplus(signal);
    const { never = [], cache = [] } = Object.groupBy(surplus, ({ reason }) => reason);
    const evict = async (copies: readonly SurplusCopy[]): Promise<number> => {
      const evicted =
        policy.whyUnsettled() === undefined ? await evictCopies(this.#deps, copies, isDryRun, signal) : [];
      for (const copy of evicted) onEvicted(copy);
      return bytesOf(evicted);
    };

    const barredLeft = bytesOf(never) - (await evictInBatches(never, Number.POSITIVE_INFINITY, evict));
    const overflow = bytesOf(cache) - (config.storage.cacheBytes ?? Number.POSITIVE_INFINITY);
    const wanted = Math.min(bytesOf(cache), Math.max(overflow, this.#diskShortfall()));
    const freed = await evictInBatches(cache, wanted, evict);
    if (isDryRun) return;

    const left = barredLeft + Math.max(0, wanted - freed);
    const why = policy.whyUnsettled() ?? "they are pinned for another node, or their keepers have not confirmed them";
    this.waitReason = left === 0 ? undefined : `${formatSize(left)} of unwanted copies stay: ${why}`;
    const isStuck = version === this.#last?.version && (left > 0 || this.#diskShortfall() > 0);
    this.#backoffMs = isStuck ? Math.min(BACKOFF_MS_MAX, this.#backoffMs + BACKOFF_STEP_MS) : 0;
    // A pushed blob becomes a lazy copy only with its manifest. The pass of the next cycle sees to that.
    this.#last = {
      version,
      fullAtBytes: committedBytes + freed - overflow,
      retryAtMs: blobs.pins.nowMs() + this.#backoffMs,
    };
  }

  async #findSurplus(signal: AbortSignal): Promise<readonly SurplusCopy[]> {
    const { config, policy, metadata, directory } = this.#deps;
    const withCache = config.storage.cacheBytes !== undefined || this.#diskShortfall() > 0;
    const hasBars = policy.current().neverRules.some((rule) => modeInRule(rule, metadata.self.region) === "never");
    return directory.peers().length > 0 && (withCache || hasBars)
      ? await findSurplus(this.#deps, withCache, signal)
      : [];
  }

  #diskShortfall(): number {
    const { config, disk } = this.#deps;
    return config.storage.driver === "filesystem" ? Math.max(0, EVICTION_FREE_BYTES_MIN - disk.reserve.freeBytes()) : 0;
  }
}

/** Offers `copies` in their order until `wantedBytes` are freed. Returns the bytes freed. */
async function evictInBatches(
  copies: readonly SurplusCopy[],
  wantedBytes: number,
  evict: (batch: readonly SurplusCopy[]) => Promise<number>,
): Promise<number> {
  let freed = 0;
  const batch: SurplusCopy[] = [];
  for (const copy of copies) {
    if (freed >= wantedBytes) break;
    batch.push(copy);
    const isReady = batch.length === BATCH_COPIES || freed + bytesOf(batch) >= wantedBytes || copy === copies.at(-1);
    if (isReady) freed += await evict(batch.splice(0));
  }
  return freed;
}

function bytesOf(copies: readonly SurplusCopy[]): number {
  return copies.reduce((sum, { size }) => sum + size, 0);
}
