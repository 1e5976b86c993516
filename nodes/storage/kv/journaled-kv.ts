/**
 * Implements `Kv` with a journal and a store. A commit is appended to the journal, which is synced, and then
 * written to the store, which is not, so it costs one sync. The journal has to come first, and the two writes must not
 * run at once: a store ahead of its journal could show what was never acknowledged.
 *
 * The store is flushed in the background each time a segment of the journal is full. After a crash only the batches
 * since then are replayed: at most two segments, whatever the size of the store. See `journal-recovery.ts`.
 *
 * If the store returns a row damaged, or can't read it because its table is corrupt, the row is looked up in the
 * journal and repaired. That takes as long as reading the whole journal. The reader gets an error only if the journal
 * does not have the row either. But a scan of a range fails at once when it meets a row that can't be read.
 *
 * A failure of either ends all writing, even one of a read: `Metadata` fences the node, and the next start reconciles
 * the two. A full disk is no such failure, because `commit-space.ts` refuses a batch before it is begun.
 */
import { LRUCache } from "lru-cache";
import { Mutex } from "../../../shared/collections/mutex.ts";
import { DiskFullError, DurabilityError, TooManyFilesError } from "../../../shared/disk-errors.ts";
import {
  JOURNAL_BULK_BATCH_BYTES,
  JOURNAL_BULK_FACTOR,
  JOURNAL_CHECKPOINT_BYTES_MIN,
  JOURNAL_OUTDATED_PERCENT,
  JOURNAL_SEGMENT_BYTES,
  MANIFEST_BYTES_MAX,
} from "../../../shared/limits.ts";
import type { JournalFiles } from "../../ports/journal-files.ts";
import type { Erasure, Kv, KvEntries, KvEntry, KvHistory, KvRange, KvWrite } from "../../ports/kv.ts";
import type { Ports } from "../../ports/ports.ts";
import type { DiskReserve } from "../../ports/reserve.ts";
import type { RowStore, RowStoreDirectory, SalvagedRows } from "../../ports/row-store.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { salvageRows } from "../repair/salvage.ts";
import { closeScans } from "../rows/close-scans.ts";
import { addChecksum, DamagedRowError, hasValidChecksum, verifyChecksum } from "../schema/envelope.ts";
import { ALL, bytesOf, JOURNAL_MARK, keyOf, SUSPECTED_LOSS } from "../schema/keys.ts";
import { commitInGroups } from "./commit-in-groups.ts";
import { CommitSpace } from "./commit-space.ts";
import { Journal, type JournalPosition } from "./journal.ts";
import { markWrite } from "./journal-mark.ts";
import { JOURNAL_ID_BYTES } from "./journal-record.ts";
import { type Recovered, type RecoveryReport, recoverStore } from "./journal-recovery.ts";
import { LiveBytes } from "./live-bytes.ts";

const SEARCH_CACHE_BYTES = 2 * MANIFEST_BYTES_MAX;
/** Rows in the sample of `LiveBytes` when a first checkpoint may be due: its estimate is then off by about 6 %. */
const SAMPLED_ROWS = 256;

/** What the store has returned instead of the row: wrong bytes, or an error. */
type Damage = Uint8Array | DamagedRowError;
type Search = { readonly damaged: Damage; readonly found: Promise<Damage | undefined> };

export type JournaledKvDeps = Pick<Ports, "random" | "telemetry"> & {
  readonly files: JournalFiles;
  readonly place: RowStoreDirectory;
  /** Preallocated space on the disk of the journal and the store. */
  readonly reserve: DiskReserve;
  /** Rows that an earlier version kept beside the blobs, to salvage after a loss; not read otherwise. */
  readonly spares?: AsyncIterable<SalvagedRows>;
  /** Whether earlier processes have written here, according to a source other than the store. */
  readonly isUsed?: boolean;
  /** Verifies a stored value. Defaults to `hasValidChecksum`, since all metadata is checksummed. */
  readonly isValid?: (key: Uint8Array, value: Uint8Array) => boolean;
  /** Called when the store returns a damaged row, since other rows may have been silently lost. */
  readonly onDamaged?: () => void;
  /** `JOURNAL_SEGMENT_BYTES`, unless a simulation picks another size. */
  readonly segmentBytes?: number;
  /** Minimum bytes of batches for a checkpoint; `JOURNAL_CHECKPOINT_BYTES_MIN` unless a simulation picks another. */
  readonly checkpointBytesMin?: number;
  /** Share of obsolete journal bytes that triggers compaction. Defaults to `JOURNAL_OUTDATED_PERCENT`. */
  readonly outdatedPercent?: number;
};

export class JournaledKv implements Kv {
  readonly report: RecoveryReport;
  readonly #store: RowStore;
  readonly #journal: Journal;
  readonly #telemetry: Telemetry;
  readonly #space: CommitSpace;
  readonly #segmentBytes: number;
  readonly #checkpointBytesMin: number;
  readonly #outdatedPercent: number;
  readonly #live: LiveBytes;
  readonly #isValid: (key: Uint8Array, value: Uint8Array) => boolean;
  readonly #onDamaged: () => void;
  readonly #writeMutex = new Mutex();
  /** Runs one search at a time, because each reads the whole journal. */
  readonly #searchMutex = new Mutex();
  /** Journal searches by key: those in progress, and a negative cache of those that found nothing. */
  readonly #searches = new LRUCache<string, Search>({ maxSize: SEARCH_CACHE_BYTES });
  /** The last batch that has been written to the store. */
  #applied: JournalPosition;
  /** Number of the last batch that is durable in the store, as are all before it. */
  #flushed: number;
  #isFlushDue = false;
  #isJournalDamaged = false;
  #maintenance: Promise<void> | undefined;
  #failure: unknown;
  #onFailed: (cause: unknown) => void = () => undefined;
  #isClosed = false;

  private constructor(deps: JournaledKvDeps, { store, end, parts, report }: Recovered) {
    this.report = report;
    this.#store = store;
    this.#journal = new Journal(deps.files, end, parts);
    this.#telemetry = deps.telemetry;
    this.#space = new CommitSpace(deps.reserve);
    this.#isValid = deps.isValid ?? hasValidChecksum;
    this.#onDamaged = deps.onDamaged ?? (() => undefined);
    this.#segmentBytes = deps.segmentBytes ?? JOURNAL_SEGMENT_BYTES;
    this.#checkpointBytesMin = deps.checkpointBytesMin ?? JOURNAL_CHECKPOINT_BYTES_MIN;
    this.#outdatedPercent = deps.outdatedPercent ?? JOURNAL_OUTDATED_PERCENT;
    this.#live = new LiveBytes(this.#checkpointBytesMin / SAMPLED_ROWS, end.id);
    this.#applied = end;
    this.#flushed = end.seq;
  }

  /** Recovers every write that earlier processes acknowledged, or sets `report.lost` if some may be missing. */
  static async open(deps: JournaledKvDeps): Promise<JournaledKv> {
    const newId = deps.random.bytes(JOURNAL_ID_BYTES);
    const recovered = await recoverStore(deps.files, deps.place, { newId, isUsed: deps.isUsed ?? false });
    const kv = new JournaledKv(deps, recovered);
    try {
      await kv.#finishRecovery(recovered);
      // Also repeats a salvage that a crash interrupted: the `SUSPECTED_LOSS` row stays until the metadata is open.
      const isSuspect = (await recovered.store.get(bytesOf(SUSPECTED_LOSS))) !== undefined;
      if (isSuspect) await kv.#salvage(salvageSources(deps));
      await deps.place.forget();
    } catch (cause) {
      kv.#isClosed = true;
      while (kv.#maintenance !== undefined) await kv.#maintenance;
      await kv.#closeFiles();
      throw cause;
    }
    return kv;
  }

  readonly get = async (key: Uint8Array): Promise<Uint8Array | undefined> => {
    let value: Uint8Array | undefined;
    try {
      value = await this.#store.get(key);
    } catch (cause) {
      return await this.#recoverRow(key, this.#handleReadError(cause));
    }
    return value === undefined || this.#isValid(key, value) ? value : await this.#recoverRow(key, value);
  };

  readonly getMany = async (keys: readonly Uint8Array[]): Promise<readonly (Uint8Array | undefined)[]> => {
    let values: readonly (Uint8Array | undefined)[];
    try {
      values = await this.#store.getMany(keys);
    } catch (cause) {
      this.#handleReadError(cause);
      // One row that can't be read fails them all, so each is read alone.
      return await Promise.all(keys.map(async (key) => await this.get(key)));
    }
    const repaired = [...values];
    for (const [index, key] of keys.entries()) {
      const value = values[index];
      if (value !== undefined && !this.#isValid(key, value)) repaired[index] = await this.#recoverRow(key, value);
    }
    return repaired;
  };

  readonly entries = (range: KvRange): KvEntries => this.#repairEntries(this.#rowsIn(range));

  readonly history: KvHistory = {
    position: () => `${this.#applied.seq}-${Buffer.from(this.#applied.hash).toString("hex")}`,
    writesSince: async (since, bytesMax) => {
      const [seq = "", hash = ""] = since.split("-");
      const from = { seq: Number(seq), hash: Buffer.from(hash, "hex") };
      return (await this.#journal.writesBetween(from, this.#applied, bytesMax))?.inKeyOrder();
    },
  };

  #rowsIn(range: KvRange): KvEntries {
    const includesMark = Buffer.compare(range.from, JOURNAL_MARK) <= 0 && Buffer.compare(JOURNAL_MARK, range.to) < 0;
    if (!includesMark) return this.#store.entries(range);
    const limit = range.limit ?? Number.POSITIVE_INFINITY;
    return withoutMark(this.#store.entries(range.limit === undefined ? range : { ...range, limit: limit + 1 }), limit);
  }

  async *#repairEntries(entries: KvEntries): KvEntries {
    try {
      for await (const group of entries) {
        const isIntact = group.every(({ key, value }) => this.#isValid(key, value));
        const repaired = isIntact ? group : await this.#repair(group);
        if (repaired.length > 0) yield repaired;
      }
    } catch (cause) {
      throw this.#handleReadError(cause);
    }
  }

  /** Ends all writing if `cause` says that the store can't read its files, and returns it. @throws any other `cause`. */
  #handleReadError(cause: unknown): DamagedRowError {
    const damage = damageIn(cause);
    this.#fail(damage);
    return damage;
  }

  #fail(cause: unknown): void {
    this.#failure ??= cause;
    this.#onFailed(cause);
  }

  async #repair(group: readonly KvEntry[]): Promise<readonly KvEntry[]> {
    const repaired: KvEntry[] = [];
    for (const { key, value } of group) {
      const written = this.#isValid(key, value) ? value : await this.#recoverRow(key, value);
      if (written !== undefined) repaired.push({ key, value: written });
    }
    return repaired;
  }

  /**
   * Looks up in the journal a row that the store has returned damaged, or could not read. Callers that hit the same
   * damage share one search.
   * @returns the store's bytes when the journal does not have the row.
   * @throws {DamagedRowError} when the store has none either.
   */
  async #recoverRow(key: Uint8Array, damaged: Damage): Promise<Uint8Array | undefined> {
    const name = keyOf(key);
    const known = this.#searches.get(name);
    if (known !== undefined && isSameDamage(damaged, known.damaged)) return throwIfDamaged(await known.found);
    const found = this.#search(key, damaged);
    const bytes = damaged instanceof DamagedRowError ? 0 : damaged.length;
    this.#searches.set(name, { damaged, found }, { size: name.length + bytes });
    let value: Damage | undefined;
    try {
      value = await found;
      return throwIfDamaged(value);
    } finally {
      if (value !== damaged) this.#searches.delete(name);
    }
  }

  /** Returns `damaged` itself when the journal does not have the row. */
  async #search(key: Uint8Array, damaged: Damage): Promise<Damage | undefined> {
    return await this.#searchMutex.run(async () => {
      const last = await this.#journal.lastWriteTo(key);
      const value = last?.kind === "put" ? last.value : undefined;
      const isKnown = last?.kind === "delete" || (value !== undefined && this.#isValid(key, value));
      this.#telemetry.count("meridian_storage_errors_total", { operation: "read-row" });
      this.#telemetry.log("error", "a stored row is damaged", { key: Buffer.from(key).toString("latin1"), isKnown });
      if (!isKnown) return damaged;
      this.#onDamaged();
      await this.#writeMutex.run(async () => {
        const isStillDamaged = isSameDamage(await this.#store.get(key).catch(damageIn), damaged);
        if (isStillDamaged && this.#failure === undefined && last !== undefined) await this.#store.write([last]);
      });
      return value;
    });
  }

  readonly commit = async (writes: readonly KvWrite[]): Promise<void> => {
    await this.#writeMutex.run(async () => {
      this.#expectWritable();
      await this.#space.expectSpaceForBatch(writes);
      const { seq } = this.#journal;
      try {
        await this.#space.writeWithRetry("undone", async () => await this.#journal.append(writes));
        await this.#space.writeWithRetry("repeatable", async () => await this.#store.write([...writes, this.#mark()]));
        this.#applied = this.#journal.end();
        this.#live.note(writes);
        // The journal now has these rows, so failed searches for them are outdated.
        if (this.#searches.size > 0) for (const { key } of writes) this.#searches.delete(keyOf(key));
        if (this.#isSegmentFull()) {
          await this.#journal.endSegment();
          this.#isFlushDue = true;
        }
      } catch (cause) {
        // While the batch is not in the journal, it can be refused. Otherwise the next start would replay it.
        const isRefused = this.#journal.seq === seq;
        if (isRefused && cause instanceof DiskFullError) throw cause;
        if (isRefused && cause instanceof TooManyFilesError) throw new DiskFullError(cause.message, { cause });
        this.#failure = cause;
        if (!(cause instanceof DiskFullError)) throw cause;
        throw new DurabilityError("a batch is in the journal and not in the store", { cause });
      }
    });
    this.#maintain();
  };

  readonly erase = async (erasure: Erasure): Promise<void> => {
    while (this.#maintenance !== undefined) await this.#maintenance;
    const replacing = this.#replaceJournal();
    this.#occupy(replacing.catch(() => undefined));
    await replacing;
    // A compaction that runs out of space would end all writing. It writes at most what the checkpoint has.
    await this.#expectSpaceForCheckpoint();
    await this.#store.erase(erasure, async (keys) => await this.#rewriteRows(keys));
  };

  /** Replaces all batches so far by a checkpoint. Unlike in `#rewrite`, commits go on, into a new segment. */
  async #replaceJournal(): Promise<void> {
    this.#expectWritable();
    try {
      await this.#expectSpaceForCheckpoint();
      await this.#checkpoint({ endsSegment: true });
      // Flushed twice, as in `#rewrite`.
      await this.#flushAndMark();
      await this.#flushAndMark();
      await this.#journal.dropBeforeCheckpoint();
    } catch (cause) {
      if (cause instanceof DamagedRowError) this.#onDamaged();
      else if (!isTransient(cause)) this.#fail(cause);
      throw cause;
    }
    this.#telemetry.count("meridian_journal_checkpoints_total", {});
  }

  /** Bypasses the journal, because no row changes. */
  async #rewriteRows(keys: readonly Uint8Array[]): Promise<void> {
    await this.#writeMutex.run(async () => {
      this.#expectWritable();
      const values = await this.#store.getMany(keys);
      const writes = keys.map((key, index): KvWrite => {
        const value = values[index];
        return value === undefined ? { kind: "delete", key } : { kind: "put", key, value };
      });
      await this.#space.expectSpaceForBatch(writes);
      try {
        await this.#store.write(writes);
      } catch (cause) {
        this.#fail(cause);
        throw cause;
      }
    });
  }

  /** Reads the whole journal, waiting for `pause` periodically. If it is damaged, it is rewritten in the background. */
  async checkJournal(pause: () => Promise<void>): Promise<void> {
    const why = await this.#journal.findDamage(pause);
    if (why === undefined) return;
    this.#telemetry.count("meridian_storage_errors_total", { operation: "read-journal" });
    this.#telemetry.log("error", "the journal is damaged, and is written anew from the store", { why });
    this.#isJournalDamaged = true;
    this.#isFlushDue = true;
    this.#maintain();
  }

  readonly onFailed = (listener: (cause: unknown) => void): void => {
    this.#onFailed = listener;
    if (this.#failure !== undefined) listener(this.#failure);
  };

  /** Flushes the store first, so that the next start has nothing to replay. */
  readonly close = async (): Promise<void> => {
    // The end of one flush may start the next.
    while (this.#maintenance !== undefined) await this.#maintenance;
    await this.#writeMutex.run(async () => {
      if (this.#isClosed) return;
      this.#isClosed = true;
      try {
        if (this.#failure === undefined && this.#flushed < this.#applied.seq) {
          await this.#flush();
          await this.#store.write([this.#mark()]);
        }
      } catch (cause) {
        // The journal has everything. Even a store that can't be written has to be closed, or nobody could repair it.
        this.#logFailure("could not flush the metadata store", cause);
      }
      await this.#closeFiles();
    });
  };

  /** Closes the journal and the store without flushing: the next start reconciles them. */
  async #closeFiles(): Promise<void> {
    await this.#journal.close();
    await this.#store.close();
  }

  /** Makes durable what recovery has written, and continues the journal or begins a new one. */
  async #finishRecovery({ startsFresh, isMarked }: Recovered): Promise<void> {
    const { replayed, rebuilt, lost } = this.report;
    // Written first, so that the new journal contains it. Otherwise a crash could hide that rows were lost.
    const key = bytesOf(SUSPECTED_LOSS);
    if (lost !== undefined) await this.#store.write([{ kind: "put", key, value: addChecksum(key, Buffer.from(lost)) }]);
    if (replayed > 0 || rebuilt !== undefined || startsFresh) await this.#flush();
    if (startsFresh) {
      // Damaged rows are copied as well: they are noticed when they are read, whereas a missing row is not.
      await this.#journal.checkpoint(this.#journal.end(), putsOf(this.#store.entries(ALL)));
    } else await this.#journal.resume();
    await this.#store.write([this.#mark()]);
    // Sync the first mark (the store's journal position), or a crash would force another full rebuild.
    if (!isMarked) await this.#store.flush();
    // The old journal is kept until here, because a start after a crash would still need it.
    if (startsFresh) await this.#journal.keepOnlyCheckpoint();
  }

  /** Recovers from damaged stores the rows that are missing from the journal. */
  async #salvage(all: AsyncIterable<SalvagedRows>): Promise<void> {
    const found = await commitInGroups(this, salvageRows(all, this.#store, this.#telemetry));
    this.#telemetry.log("info", "searched the damaged store for what the journal lacks", { found });
  }

  #isSegmentFull(): boolean {
    const { bytes, batches } = this.#journal.segment;
    if (bytes < this.#segmentBytes) return false;
    // Bulk loads get longer segments, but only with ample free space, which flushing and replaying them needs.
    const isBulk = bytes >= batches * JOURNAL_BULK_BATCH_BYTES && this.#space.isAmple;
    return !isBulk || bytes >= JOURNAL_BULK_FACTOR * this.#segmentBytes;
  }

  #mark(): KvWrite {
    const { id, seq } = this.#journal;
    return markWrite({ id, applied: seq, flushed: this.#flushed });
  }

  #expectWritable(): void {
    if (this.#isClosed) throw new Error("the store is closed");
    if (this.#failure !== undefined) throw new Error("a batch before this one has failed", { cause: this.#failure });
  }

  /** Starts a background flush if one is due and none is running. */
  #maintain(): void {
    if (!this.#isFlushDue || this.#maintenance !== undefined || this.#isClosed || this.#failure !== undefined) return;
    this.#occupy(this.#flushAndCompact());
  }

  /** Keeps other flushes and checkpoints from starting until `work`, which never rejects, has ended. */
  #occupy(work: Promise<void>): void {
    this.#maintenance = work.finally(() => {
      this.#maintenance = undefined;
      this.#maintain();
    });
  }

  /** Flushes the store and compacts the journal. Never rejects: a permanent failure stops all writes. */
  async #flushAndCompact(): Promise<void> {
    this.#isFlushDue = false;
    try {
      // A power failure may lose this flush's mark, so the batches since the previous flush must stay in the journal.
      const needed = this.#flushed;
      await this.#space.expectSpaceForBatch([]);
      await this.#flushAndMark();
      await (this.#isJournalDamaged ? this.#rewrite() : this.#compact(needed));
    } catch (cause) {
      this.#logFailure("could not flush the metadata store", cause);
      // A transient failure is retried after the next full segment. A restart before then replays a little more.
      if (!isTransient(cause)) this.#fail(cause);
    }
  }

  /** @throws {DurabilityError} for any failure, even a full disk: the store accepts no writes until it is reopened. */
  async #flushAndMark(): Promise<void> {
    try {
      await this.#flush();
      await this.#writeMutex.run(async () => await this.#store.write([this.#mark()]));
    } catch (cause) {
      throw new DurabilityError(`the store failed: ${String(cause)}`, { cause });
    }
  }

  /** Makes everything that has been written so far durable in the store. */
  async #flush(): Promise<void> {
    const applied = this.#applied.seq;
    await this.#store.flush();
    this.#flushed = applied;
  }

  /** Replaces the whole journal by a checkpoint. Commits wait meanwhile, so that no batch is left in a damaged file. */
  async #rewrite(): Promise<void> {
    const { hasGaps } = this.#journal;
    await this.#expectSpaceForCheckpoint();
    await this.#writeMutex.run(async () => {
      this.#expectWritable();
      await this.#journal.endSegment();
      // Flushed twice: the next start must not only find all batches in the store, but also the mark that says so.
      await this.#flush();
      await this.#store.write([this.#mark()]);
      await this.#store.flush();
      // Damaged rows are copied too, as during recovery.
      await this.#journal.checkpoint(this.#journal.end(), putsOf(this.#withSpaceChecks(this.#store.entries(ALL))));
      await this.#journal.keepOnlyCheckpoint();
    });
    this.#isJournalDamaged = false;
    // Reported only after the rewrite, or every start would hit the same bad sectors.
    if (hasGaps) throw new DurabilityError("the disk could not read the journal");
  }

  /** Replaces batches by a checkpoint when there are enough of them, except for those after `needed`. */
  async #compact(needed: number): Promise<void> {
    const { segments, checkpoint } = this.#journal.sizes;
    if (segments < Math.max(checkpoint, this.#checkpointBytesMin)) return;
    const outdated = Math.max(0, 1 - this.#live.estimate / (segments + checkpoint));
    if (100 * outdated < this.#outdatedPercent) return;
    try {
      await this.#expectSpaceForCheckpoint();
      await this.#checkpoint({ endsSegment: false });
    } catch (cause) {
      // A long journal does no harm. Compaction is retried after the next full segment.
      if (!isTransient(cause) && !(cause instanceof DamagedRowError)) throw cause;
      this.#logFailure("could not compact the journal", cause);
      // Every retry would fail at this row until the store is repaired.
      if (cause instanceof DamagedRowError) this.#onDamaged();
      return;
    }
    await this.#journal.prune(needed);
    this.#telemetry.count("meridian_journal_checkpoints_total", {});
  }

  /** The next checkpoint will be about as large as the last, unless the store has grown. @throws {DiskFullError} */
  async #expectSpaceForCheckpoint(): Promise<void> {
    await this.#space.expectSpaceForCheckpoint(Math.max(this.#journal.sizes.checkpoint, this.#live.estimate));
  }

  async #checkpoint({ endsSegment }: { readonly endsSegment: boolean }): Promise<void> {
    const { end, rows } = await this.#writeMutex.run(async () => {
      await Promise.resolve();
      // A batch that failed may be in the journal and not in the store.
      this.#expectWritable();
      if (endsSegment) await this.#journal.endSegment();
      // The scan is a snapshot: it does not show batches that are written from here on.
      return { end: this.#journal.end(), rows: this.#store.entries(ALL) };
    });
    try {
      await this.#journal.checkpoint(end, putsOf(verifyEntries(this.#withSpaceChecks(rows))));
    } catch (cause) {
      // If nothing of the scan was read, it still holds its snapshot. An error from closing it is not the cause.
      await closeScans([rows]).catch(() => undefined);
      throw cause;
    }
  }

  /** Passes `entries` on while checking the free space. @throws {DiskFullError} before commits would run out of it. */
  async *#withSpaceChecks(entries: KvEntries): KvEntries {
    try {
      for await (const group of entries) {
        await this.#space.expectSpaceForCheckpoint(0);
        yield group;
      }
    } catch (cause) {
      throw this.#handleReadError(cause);
    }
  }

  #logFailure(event: string, cause: unknown): void {
    this.#telemetry.count("meridian_storage_errors_total", { operation: "keep-journal" });
    this.#telemetry.log("error", event, { problem: String(cause) });
  }
}

/** Yields rows from the damaged store that was moved aside, if any, and then from `spares`. */
async function* salvageSources({ place, spares }: JournaledKvDeps): AsyncGenerator<SalvagedRows, void> {
  const remains = await place.remains();
  if (remains !== undefined) yield remains;
  if (spares !== undefined) yield* spares;
}

/** Reports whether nothing was lost and a retry may succeed. */
function isTransient(cause: unknown): boolean {
  return cause instanceof DiskFullError || cause instanceof TooManyFilesError;
}

/** Returns `cause` if it reports a damaged row. @throws `cause` otherwise. */
function damageIn(cause: unknown): DamagedRowError {
  if (cause instanceof DamagedRowError) return cause;
  throw cause;
}

/** Returns what can be read of a row. @throws {DamagedRowError} when the store can't read it */
function throwIfDamaged(value: Damage | undefined): Uint8Array | undefined {
  if (value instanceof DamagedRowError) throw value;
  return value;
}

/** Reports whether a row still shows the same damage. A row that was overwritten since is readable again. */
function isSameDamage(present: Damage | undefined, before: Damage): boolean {
  if (present instanceof DamagedRowError) return before instanceof DamagedRowError;
  return present !== undefined && !(before instanceof DamagedRowError) && Buffer.compare(present, before) === 0;
}

/** Checks every row, because damage must not be copied. @throws {DamagedRowError} */
async function* verifyEntries(entries: KvEntries): KvEntries {
  for await (const group of entries) {
    for (const { key, value } of group) verifyChecksum(key, value);
    yield group;
  }
}

async function* putsOf(entries: KvEntries): AsyncGenerator<readonly KvWrite[], void> {
  // The journal position is bookkeeping of this store, not data, so checkpoints omit it.
  for await (const group of withoutMark(entries, Number.POSITIVE_INFINITY)) {
    yield group.map(({ key, value }) => ({ kind: "put", key, value }));
  }
}

async function* withoutMark(entries: KvEntries, limit: number): KvEntries {
  let left = limit;
  for await (const group of entries) {
    const rows = group
      .filter(({ key }) => key.length > JOURNAL_MARK.length || Buffer.compare(key, JOURNAL_MARK) !== 0)
      .slice(0, left);
    left -= rows.length;
    if (rows.length > 0) yield rows;
    if (left <= 0) return;
  }
}
