/** Commits batches to the store, keeps derived state such as the version vector in memory, and notifies listeners. */

import { NO_LABELS } from "../../../shared/api/metrics.ts";
import type { Origin } from "../../../shared/cluster/identity.ts";
import { Listeners } from "../../../shared/collections/listeners.ts";
import { decodeRegister } from "../../../shared/crdt/change.ts";
import { type Hlc, hlcOf } from "../../../shared/crdt/hlc.ts";
import { winnerOf } from "../../../shared/crdt/register.ts";
import { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { DiskFullError } from "../../../shared/disk-errors.ts";
import { SUM_BITS } from "../../../shared/encoding/sha256.ts";
import type { Kv } from "../../ports/kv.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Timers } from "../../ports/timers.ts";
import { ChangeLog } from "../feed/change-log.ts";
import { originsWrittenIn, readOrigins } from "../rows/origins.ts";
import { RowCache } from "../rows/row-cache.ts";
import { type Overlay, type Replacement, type RowSource, StoredView, type View } from "../rows/view.ts";
import type { Write } from "../rows/writes.ts";
import * as keys from "../schema/keys.ts";
import { decodeCounters, decodeHlc, NO_COUNTERS } from "../schema/rows.ts";

type CommittedStateDeps = Pick<Ports, "clock" | "telemetry"> & {
  readonly kv: Kv;
  readonly timers?: Timers;
};

export class CommittedState {
  /** The durable rows, behind a cache. */
  readonly stored: RowCache;
  readonly changeLog: ChangeLog;
  readonly #deps: CommittedStateDeps;
  readonly #vector = new VersionVector();
  /** The ops of the batch that is being written, or has failed. */
  #unconfirmed: VersionVector | undefined;
  readonly #chains = new Map<Origin, Uint8Array>();
  readonly #listeners = new Listeners<[newOps: VersionVector]>();
  readonly #writeListeners = new Listeners<[rows: readonly Write[]]>();
  readonly #replaceListeners = new Listeners<[replacement: Replacement]>();
  #counters = NO_COUNTERS;
  #lastHlc = hlcOf(0n);
  #failedBatch: FailedBatch | undefined;
  #isQuarantineWritten = false;

  private constructor(deps: CommittedStateDeps, stored: RowCache, changeLog: ChangeLog) {
    this.changeLog = changeLog;
    this.#deps = deps;
    this.stored = stored;
  }

  static async open(deps: CommittedStateDeps): Promise<CommittedState> {
    const stored = new StoredView(deps.kv);
    const origins = await readOrigins(stored);
    const counters = await stored.get(keys.COUNTERS);
    const lastHlc = await readHlc(stored, keys.CLOCK);
    const state = new CommittedState(
      deps,
      await RowCache.open(stored, deps.timers?.yieldIfDue),
      await ChangeLog.open(stored),
    );
    state.#vector.merge(VersionVector.from(origins));
    for (const { origin, chain } of origins) state.#chains.set(origin, chain);
    if (counters !== undefined) state.#counters = decodeCounters(counters);
    state.#lastHlc = lastHlc;
    state.#updateGauges();
    return state;
  }

  /** The latest timestamp of a durable op. */
  get lastHlc(): Hlc {
    return this.#lastHlc;
  }

  /** Reports whether the rows of quarantined origins were written since the last call. */
  takeQuarantineChange(): boolean {
    const isWritten = this.#isQuarantineWritten;
    this.#isQuarantineWritten = false;
    return isWritten;
  }

  /** Returns a copy of the version vector of what is durable here, truncated as by `VersionVector.clone`. */
  versionVector(rangesMax?: number): VersionVector {
    return this.#vector.clone(rangesMax);
  }

  /** Returns the sequence number up to which all ops of `origin` are durable here. */
  upto(origin: Origin): number {
    return this.#vector.upto(origin);
  }

  /**
   * Returns the number of the last own op that a peer may hold. That can be more than `upto`: a batch is readable
   * before its commit ends, and peers are served meanwhile.
   */
  ownHead(origin: Origin): number {
    return Math.max(this.upto(origin), this.#unconfirmed?.upto(origin) ?? 0);
  }

  /** Returns the hash chain of `origin` at `upto`; empty when it is not known here. */
  chain(origin: Origin): Uint8Array {
    return this.#chains.get(origin) ?? new Uint8Array();
  }

  /** Returns 32 hex digits that are equal on two nodes exactly when they hold the same registers. */
  stateHash(): string {
    const { stateSum, documentSum } = this.#counters;
    return BigInt.asUintN(SUM_BITS, stateSum + documentSum)
      .toString(16)
      .padStart(32, "0");
  }

  counts(): { readonly repositories: number; readonly tags: number } {
    return { repositories: this.#counters.repositories, tags: this.#counters.tags };
  }

  /** Returns the batch that has fenced the node, if one has. */
  failedBatch(): FailedBatch | undefined {
    return this.#failedBatch;
  }

  /** Returns the rows with change notification, for caches that invalidate by row. */
  rowSource(): RowSource {
    return { view: this.stored, onWritten: this.#writeListeners.add };
  }

  /**
   * Calls `listener` after each durable batch, with the latest sequence numbers of the origins that it has advanced and
   * at least their new dots.
   */
  readonly onCommitted = this.#listeners.add;

  /**
   * Calls `listener` with each register that a durable batch has changed, at the moment at which the version vector
   * changes.
   */
  readonly onReplaced = this.#replaceListeners.add;

  /** @returns the batch's additions to the version vector, as for `onCommitted`. */
  async commit(batch: Overlay, transactions: number): Promise<VersionVector> {
    const confirmChanges = this.changeLog.append(batch);
    const written = batch.written();
    const { rows, pages } = originsWrittenIn(batch);
    const newOps = VersionVector.from([...rows, ...pages.map((page) => ({ ...page, upto: this.upto(page.origin) }))]);
    this.#unconfirmed = newOps;
    const startedMs = this.#deps.clock.monotonicMs();
    try {
      await this.#deps.kv.commit(batch.checksummedWrites());
    } catch (cause) {
      if (cause instanceof DiskFullError) this.#unconfirmed = undefined;
      else this.#recordFailure(written, failedBatchOf(batch, newOps));
      throw cause;
    }
    this.#deps.telemetry.observe(
      "meridian_kv_commit_duration_seconds",
      {},
      (this.#deps.clock.monotonicMs() - startedMs) / 1000,
    );
    this.#deps.telemetry.observe("meridian_kv_commit_turns", NO_LABELS, transactions);
    // Caches are updated before the transactions resolve, so that no read after an acknowledged write is stale.
    this.stored.applyCommitted(written);
    this.#writeListeners.notify(written);
    confirmChanges();

    this.#isQuarantineWritten ||= batch.writtenIn(keys.QUARANTINED_ORIGINS.all).length > 0;
    for (const { origin, chain } of rows) this.#chains.set(origin, chain);
    const counters = batch.writtenTo(keys.COUNTERS);
    if (counters !== undefined) {
      this.#counters = decodeCounters(counters);
      this.#updateGauges();
    }
    const clock = batch.writtenTo(keys.CLOCK);
    if (clock !== undefined) this.#lastHlc = decodeHlc(clock);

    // The vector and the listeners' checksums change together, or anti-entropy would see a false difference.
    this.#vector.merge(newOps);
    this.#unconfirmed = undefined;
    for (const replacement of batch.replacements()) this.#replaceListeners.notify(replacement);
    return newOps;
  }

  /** Notifies `onCommitted`, unless the batch is only a self-test. */
  announce(batch: Overlay, newOps: VersionVector): void {
    if (batch.written().every(({ key }) => key === keys.SELF_TEST)) return;
    this.#listeners.notify(newOps);
  }

  /** The store may contain the failed batch, so its rows are evicted from the caches, or reads would mix old and new. */
  #recordFailure(written: readonly Write[], batch: FailedBatch): void {
    this.stored.forget(written);
    this.#writeListeners.notify(written);
    this.#failedBatch = batch;
  }

  #updateGauges(): void {
    this.#deps.telemetry.set("meridian_repositories", NO_LABELS, this.#counters.repositories);
    this.#deps.telemetry.set("meridian_tags", NO_LABELS, this.#counters.tags);
  }
}

export async function readHlc(view: View, key: keys.Key): Promise<Hlc> {
  const row = await view.get(key);
  return row === undefined ? hlcOf(0n) : decodeHlc(row);
}

/**
 * A batch whose commit has fenced the node. Nothing of it was acknowledged or is in the version vector. Yet the store
 * may contain it, now or after the next start.
 */
type FailedBatch = {
  /** For each origin that the batch changed, all ops up to the batch's last. */
  readonly ops: VersionVector;
  readonly hasDeletes: boolean;
};

/** `newOps` are the dots that the batch would have added. */
function failedBatchOf(batch: Overlay, newOps: VersionVector): FailedBatch {
  return {
    ops: VersionVector.upto(newOps.entries().map(({ origin }) => [origin, newOps.highest(origin)])),
    hasDeletes: batch
      .replacements()
      .some(({ after }) => after !== undefined && winnerOf(decodeRegister(after))?.value.kind === "removed"),
  };
}
