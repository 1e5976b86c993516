/** One garbage collection cycle on this node: the barrier, the sweep for garbage, and eviction of surplus copies. */
import { GC_LISTED_MAX, type GcCycle, type GcState } from "../../../shared/api/gc.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { Sweep, type SweepDeps } from "../../storage/gc/sweep.ts";
import type { TableScan } from "../../storage/rows/table-scan.ts";
import { emptyFormerLogs } from "../replication/former-logs.ts";
import { passBarrier } from "./barrier.ts";
import type { Evictor } from "./evictor.ts";
import type { PassDeps } from "./gc-deps.ts";

export type CycleOutcome = GcState & { readonly cycle?: GcCycle };

/** The caller must hold the mutex `deps.passes`. */
export async function runCycle(
  deps: PassDeps & { readonly evictor: Evictor },
  { isDryRun, tableScan }: { readonly isDryRun: boolean; readonly tableScan: TableScan },
): Promise<CycleOutcome> {
  const { blobs, config, clock, metadata, policy, transfers, evictor, workers, onFreed } = deps;
  const startedMs = blobs.pins.nowMs();
  const heldBefore = metadata.versionVector();
  const state = await passBarrier(deps, workers.signal);
  if (!isDryRun && state.state === "on") await emptyFormerLogs(deps, heldBefore);
  if (!isDryRun && (state.state === "off" || metadata.fenceReason() !== undefined)) return state;

  const tally = new CycleTally();
  const onGarbage: SweepDeps["onGarbage"] = (digest, bytes, stage) => {
    tally.add(digest, bytes, stage);
    if (stage === "removed" && !isDryRun) onFreed(digest, bytes, "garbage");
  };
  const stableAtMs = state.state === "on" ? startedMs : 0;
  const isBarred: SweepDeps["isBarred"] = (repo) => !policy.current().isUnknown && !transfers.residency.allows(repo);
  const sweep = new Sweep({ ...deps, periods: config.gc, tableScan, stableAtMs, isBarred, isDryRun, onGarbage });
  await sweep.run();
  await evictor.run(isDryRun, tableScan, ({ digest, size }) => tally.add(digest, size, "evicted"));
  if (!isDryRun) await blobs.pins.save();
  return { ...state, cycle: tally.finish(clock.wallMs(), sweep.visitedBytes) };
}

type Item = GcCycle["items"][number];

/** Sums up what a cycle finds, and keeps the largest items. */
class CycleTally {
  readonly #sums = { grace: emptyTotal(), trash: emptyTotal(), removed: emptyTotal(), evicted: emptyTotal() };
  #items: Item[] = [];

  add(digest: Digest, bytes: number, stage: Item["stage"]): void {
    this.#sums[stage].count += 1;
    this.#sums[stage].bytes += bytes;
    this.#items.push({ digest, bytes, stage });
    if (this.#items.length > 2 * GC_LISTED_MAX) this.#items = this.#largest();
  }

  finish(wallMs: number, visitedBytes: number): GcCycle {
    // A copy that arrived after the sweep can be evicted without having been visited.
    const storedBytes = Math.max(0, visitedBytes - this.#sums.removed.bytes - this.#sums.evicted.bytes);
    return { at: new Date(wallMs).toISOString(), storedBytes, ...this.#sums, items: this.#largest() };
  }

  #largest(): Item[] {
    return this.#items.toSorted((left, right) => right.bytes - left.bytes).slice(0, GC_LISTED_MAX);
  }
}

function emptyTotal(): { count: number; bytes: number } {
  return { count: 0, bytes: 0 };
}
