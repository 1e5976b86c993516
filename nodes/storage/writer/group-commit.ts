/**
 * The single writer. Transactions run one at a time, so a check and the write that relies on it cannot be separated.
 * All that arrive while a batch is being synced share the next one. They run immediately, on top of the batch in
 * flight, so that CPU work overlaps disk I/O. A caller gets its result, even a refusal, only when everything that its
 * transaction has seen is durable.
 *
 * After a failed batch it is unknown what the disk holds, and retrying has lost data in other stores. So the node is
 * *fenced*, and only reads from then on. The exception is a disk that is known to be full: it refuses a batch as a
 * whole, and the callers get a retryable error.
 */

import { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { DiskFullError } from "../../../shared/disk-errors.ts";
import { TRANSACTIONS_PER_COMMIT_MAX, UNAVAILABLE_RETRY_AFTER_SECONDS } from "../../../shared/limits.ts";
import { asError, RegistryError } from "../../../shared/oci/errors.ts";
import type { Kv } from "../../ports/kv.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { Overlay } from "../rows/view.ts";
import type * as keys from "../schema/keys.ts";
import type { CommittedState } from "./committed-state.ts";
import { diskFull } from "./disk-full.ts";

type QueuedTransaction = {
  readonly reads: readonly keys.Key[];
  readonly run: (rows: Overlay) => Promise<() => void>;
  readonly refuse: (cause: unknown) => void;
  /** Whether the transaction reads the store directly, so that no batch may be in progress. */
  readonly needsIdleStore: boolean;
};

/** Transactions that become durable together. */
type Batch = {
  readonly rows: Overlay;
  readonly entries: { readonly transaction: QueuedTransaction; readonly settle: () => void }[];
};

/** A batch that is being written to the disk. */
type InFlightBatch = {
  readonly rows: Overlay;
  /**
   * Resolves when the commit ends; never rejects. Resolves with the error if nothing was written: then the next batch,
   * which was built on this one, must not be written either.
   */
  readonly done: Promise<DiskFullError | undefined>;
  isOver: boolean;
};

export class GroupCommit {
  readonly #state: CommittedState;
  readonly #telemetry: Telemetry;
  readonly #waiting: QueuedTransaction[] = [];
  #isWriting = false;
  /** Settles when the writer becomes idle. */
  #writing = Promise.resolve();
  #wake = (): void => {};
  #fence: Error | undefined;

  constructor(state: CommittedState, { kv, telemetry }: { readonly kv: Kv; readonly telemetry: Telemetry }) {
    this.#state = state;
    this.#telemetry = telemetry;
    kv.onFailed((cause) => this.fence(asError(cause)));
  }

  /** Resolves when no transaction is waiting or being written. */
  async drain(): Promise<void> {
    await this.#writing;
  }

  /** Why this node may not write any more; `undefined` while it may. */
  fenceReason(): Error | undefined {
    return this.#fence;
  }

  /** Makes the node read-only until it restarts. Only the first reason is kept. */
  fence(reason: Error, level: "error" | "info" = "error"): void {
    if (this.#fence !== undefined) return;
    this.#fence = reason;
    this.#telemetry.set("meridian_fenced", {}, 1);
    this.#telemetry.log(level, "fenced: this node accepts no more writes until it is restarted", {
      reason: reason.message,
    });
  }

  /** Runs `decide` as a transaction. `reads` are fetched before it, together with those of its batch. */
  async run<Result>(
    decide: (rows: Overlay) => Promise<Result>,
    { reads = [], needsIdleStore = false }: Partial<Pick<QueuedTransaction, "reads" | "needsIdleStore">> = {},
  ): Promise<Result> {
    if (this.#fence !== undefined) throw fencedError(this.#fence);
    return await new Promise<Result>((resolve, reject) => {
      const run = async (rows: Overlay): Promise<() => void> => {
        const result = await decide(rows);
        return () => resolve(result);
      };
      this.#waiting.push({ run, refuse: reject, reads, needsIdleStore });
      if (this.#isWriting) this.#wake();
      else this.#writing = this.#write();
    });
  }

  /** Runs `decide` between two batches, also on a fenced node. */
  async runReadOnly<Result>(decide: () => Promise<Result>): Promise<Result> {
    if (this.#fence === undefined) return await this.run(decide, { needsIdleStore: true });
    await this.#writing;
    return await decide();
  }

  /** Runs and commits transactions, batch after batch, until the queue is empty. Never rejects. */
  async #write(): Promise<void> {
    this.#isWriting = true;
    let inFlight: InFlightBatch | undefined;
    while (inFlight !== undefined || this.#waiting.length > 0) {
      const batch: Batch = { rows: new Overlay(this.#state.stored, inFlight?.rows), entries: [] };
      const refusal = await this.#fill(batch, inFlight);
      inFlight = undefined;
      // The previous batch was rejected, so these transactions have read writes that never happened.
      if (refusal !== undefined) this.#refuse(batch, refusal);
      else if (batch.entries.length > 0) inFlight = this.#startCommit(batch);
    }
    this.#isWriting = false;
  }

  /** Runs all waiting transactions, including any queued while `before` commits. @returns `before`'s disk error. */
  async #fill(batch: Batch, before: InFlightBatch | undefined): Promise<DiskFullError | undefined> {
    while (true) {
      const transactions = this.#dequeue(TRANSACTIONS_PER_COMMIT_MAX - batch.entries.length, before?.isOver !== false);
      const woken = new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
      if (transactions.length > 0) await this.#runTransactions(batch, transactions);
      else await Promise.race([before?.done, woken]);
      if (before?.isOver !== false) return await before?.done;
    }
  }

  #startCommit(batch: Batch): InFlightBatch {
    const done = this.#commit(batch).finally(() => {
      inFlight.isOver = true;
    });
    const inFlight = { rows: batch.rows, done, isOver: false };
    return inFlight;
  }

  /** Takes waiting transactions in the order of their arrival. Stops at one that needs the store to be idle, unless it is. */
  #dequeue(countMax: number, isIdle: boolean): readonly QueuedTransaction[] {
    const blocked = isIdle ? -1 : this.#waiting.findIndex((transaction) => transaction.needsIdleStore);
    return this.#waiting.splice(0, blocked === -1 ? countMax : Math.min(countMax, blocked));
  }

  async #runTransactions(batch: Batch, transactions: readonly QueuedTransaction[]): Promise<void> {
    // Prefetch errors are ignored: an unreadable row fails again, and only in the transaction that reads it.
    await batch.rows.fetch(transactions.flatMap(({ reads }) => reads)).catch(() => undefined);
    for (const transaction of transactions) {
      const rows = new Overlay(batch.rows);
      try {
        const settle = await transaction.run(rows);
        batch.rows.absorb(rows);
        batch.entries.push({ transaction, settle });
      } catch (cause) {
        batch.entries.push({ transaction, settle: () => transaction.refuse(cause) });
      }
    }
  }

  /** Commits the batch and settles its transactions. Resolves like `InFlightBatch.done`. */
  async #commit(batch: Batch): Promise<DiskFullError | undefined> {
    const { rows, entries } = batch;
    try {
      // Others may have fenced the node while the transactions were running.
      if (this.#fence !== undefined) throw this.#fence;
      const newOps = rows.isEmpty ? new VersionVector() : await this.#state.commit(rows, entries.length);
      for (const { settle } of entries) settle();
      this.#state.announce(rows, newOps);
    } catch (cause) {
      if (cause instanceof DiskFullError) {
        this.#refuse(batch, cause);
        return cause;
      }
      this.fence(asError(cause));
      for (const transaction of [...entries.map((one) => one.transaction), ...this.#waiting.splice(0)]) {
        transaction.refuse(fencedError(cause));
      }
    }
    return undefined;
  }

  /** Rejects the transactions of a batch of which nothing was written. Later ones may find free space again. */
  #refuse({ entries }: Batch, cause: DiskFullError): void {
    for (const { transaction } of entries) transaction.refuse(diskFull(cause));
  }
}

/** Returns the error for a client whose write a fenced node refuses. */
export function fencedError(cause: unknown): RegistryError {
  return new RegistryError("UNAVAILABLE", undefined, {
    message: "this node has stopped accepting writes; use another region",
    retryAfterSeconds: UNAVAILABLE_RETRY_AFTER_SECONDS,
    cause,
  });
}
