/**
 * Crash recovery: replays the journal into the metadata store.
 *
 * The store may be missing any of the batches since its last flush. All of them are replayed in order. That restores
 * the store, because the last writer of every row is either among them or before the flush. If the store is gone,
 * damaged or belongs to another journal, it is put aside, and a new one is filled from the last checkpoint and the
 * batches after it.
 *
 * A torn end of the journal is harmless, because that batch was never acknowledged. Three things can be wrong with the
 * journal. (1) A batch is damaged that the store had flushed: nothing is lost, and the journal restarts with a
 * checkpoint. (2) The journal ends before what the store has flushed: the same. (3) A batch is damaged or missing that
 * the store may not have: the store is used as it is, but it is *suspect*. A node must not continue under its old
 * origin then, because it may have forgotten ops that it has sent to peers.
 */
import { DiskFullError } from "../../../shared/disk-errors.ts";
import type { JournalFiles } from "../../ports/journal-files.ts";
import type { KvWrite } from "../../ports/kv.ts";
import type { RowStore, RowStoreDirectory } from "../../ports/row-store.ts";
import { ALL, JOURNAL_MARK } from "../schema/keys.ts";
import { CHECKPOINT_DRAFT, type JournalEnd, type JournalFileInfo, partOf } from "./journal.ts";
import { type JournalMark, readMark } from "./journal-mark.ts";
import { readRecords } from "./journal-reader.ts";
import {
  chainHashAfter,
  decodeBatch,
  decodeStart,
  FIRST_HASH,
  type JournalRecord,
  START_BYTES_MAX,
} from "./journal-record.ts";

/** What recovery found. Each string is a non-empty reason; `undefined` means that the event did not occur. */
export type RecoveryReport = {
  /** Number of batches that were written to the store again. */
  readonly replayed: number;
  readonly rebuilt: string | undefined;
  /** Why acknowledged rows may be missing. */
  readonly lost: string | undefined;
  /** Why the journal can't rebuild the store, though the store is intact. */
  readonly journalDamage: string | undefined;
};

export type Recovered = {
  readonly store: RowStore;
  readonly end: JournalEnd;
  readonly parts: readonly JournalFileInfo[];
  /** Whether a new journal has to begin with the rows of the store, because `parts` can't be continued. */
  readonly startsFresh: boolean;
  /** Whether the store has a *mark* for this journal: the row that records which batches it contains. */
  readonly isMarked: boolean;
  readonly report: RecoveryReport;
};

type StoreWriter = Pick<RowStore, "write">;
const DRY_RUN: StoreWriter = { write: async () => await Promise.resolve() };

type StoreOpener = Pick<RowStoreDirectory, "open" | "replace">;

type OpenedPart = JournalFileInfo & { readonly id: Uint8Array | undefined; readonly hash: Uint8Array };

export type RecoveryOptions = {
  /** Identity for a new journal, when there is none that can be continued. */
  readonly newId: Uint8Array;
  /** Whether the directory was used before. If so, finding neither a store nor a journal means data loss. */
  readonly isUsed: boolean;
};

/** Leaves no store open when it rejects, so that the caller can free space and retry. */
export async function recoverStore(
  files: JournalFiles,
  directory: RowStoreDirectory,
  options: RecoveryOptions,
): Promise<Recovered> {
  let store: RowStore | undefined;
  const open = async (): Promise<RowStore | undefined> => {
    store = await openStore(files, directory);
    return store;
  };
  const replace = async (): Promise<RowStore> => {
    store = await directory.replace();
    return store;
  };
  try {
    return await recover(files, { open, replace }, options);
  } catch (cause) {
    await store?.close();
    throw cause;
  }
}

async function recover(
  files: JournalFiles,
  directory: StoreOpener,
  { newId, isUsed }: RecoveryOptions,
): Promise<Recovered> {
  // The store comes first, because its lock protects the journal as well.
  const opened = await directory.open();
  const parts = await openParts(files);
  const mark = opened === undefined ? undefined : await readMark(opened);
  if (parts.length === 0) return await startJournal(directory, opened, { mark, newId, isUsed });

  const checkpoint = parts.findLast(({ kind }) => kind === "checkpoint");
  // If no journal file has a readable id, the one in the store's mark is used.
  const id = checkpoint?.id ?? parts.find((part) => part.id !== undefined)?.id ?? mark?.id ?? newId;
  const newReplayer = (): Replayer => new Replayer(files, parts, id);
  const reason = rebuildReason(opened, mark, newReplayer());
  const store =
    opened !== undefined && (reason === undefined || (await isEmpty(opened))) ? opened : await directory.replace();
  const trustedMark = reason === undefined ? mark : undefined;
  const { replayer, gap } = await bringUpToDate(store, trustedMark, newReplayer);
  await replayer.truncateTornAppend();

  const { end, damage, lost = gap } = replayer.outcome(trustedMark);
  // A process crashed while replacing the journal. Batches appended to a segment of the old one would be lost.
  const hasForeign = parts.some((part) => isForeign(part, id));
  const startsFresh = lost !== undefined || damage !== undefined || hasForeign;
  return {
    store,
    end: startsFresh ? { id: newId, seq: end.seq, hash: FIRST_HASH } : end,
    parts: parts
      .map(({ kind, number, name, size }) => ({ kind, number, name, size: replayer.sizeOf(name) ?? size }))
      .filter(({ size }) => size > 0),
    startsFresh,
    isMarked: reason === undefined && !startsFresh,
    report: {
      replayed: replayer.replayed,
      rebuilt: reason,
      lost,
      journalDamage: lost === undefined ? damage : undefined,
    },
  };
}

async function openStore(files: JournalFiles, directory: RowStoreDirectory): Promise<RowStore | undefined> {
  try {
    return await directory.open();
  } catch (cause) {
    if (!(cause instanceof DiskFullError)) throw cause;
    // A crash may have left a draft checkpoint, as large as the store. This process holds the lock, so it may remove it.
    await files.remove(CHECKPOINT_DRAFT);
    return await directory.open();
  }
}

/**
 * Replays the batches that `store` is missing according to its `mark`; without a mark, all batches.
 *
 * A dry run looks for damage in the batches that would be replayed, before any of them is written. The store most
 * likely has them all. To replay only those before a gap would revert rows that were last written in the gap: what was
 * deleted would return. So if there is a gap, only batches that the store has never seen are written.
 */
async function bringUpToDate(
  store: RowStore,
  mark: JournalMark | undefined,
  newReplayer: () => Replayer,
): Promise<{ readonly replayer: Replayer; readonly gap?: string | undefined }> {
  const first = newReplayer();
  if (mark === undefined) {
    await first.rebuild(store);
    return { replayer: first };
  }
  await first.replay(DRY_RUN, mark.flushed);
  const gap = first.outcome(mark).lost;
  // After a clean stop there is nothing to replay, so skip the second read of the last segment.
  if (gap === undefined && first.replayed === 0) return { replayer: first };
  const replayer = newReplayer();
  await replayer.replay(store, gap === undefined ? mark.flushed : mark.applied);
  return { replayer, gap };
}

/** Handles a store without a journal: that of a new node, or one whose journal somebody has removed. */
async function startJournal(
  directory: StoreOpener,
  opened: RowStore | undefined,
  { mark, newId, isUsed }: RecoveryOptions & { readonly mark: JournalMark | undefined },
): Promise<Recovered> {
  const store = opened ?? (await directory.replace());
  const isGone = isUsed && mark === undefined && (await isEmpty(store));
  const lost = lossReason(opened, mark) ?? (isGone ? "the store and its journal are gone" : undefined);
  const hadJournal = mark !== undefined && mark.applied > 0;
  return {
    store,
    end: { id: newId, seq: 0, hash: FIRST_HASH },
    parts: [],
    startsFresh: lost !== undefined || !(await isEmpty(store)),
    isMarked: false,
    report: {
      replayed: 0,
      rebuilt: opened === undefined ? "it could not be opened" : undefined,
      lost,
      journalDamage: lost === undefined && hadJournal ? "it is gone" : undefined,
    },
  };
}

/** Returns why rows may be missing when there is no journal. */
function lossReason(opened: RowStore | undefined, mark: JournalMark | undefined): string | undefined {
  if (opened === undefined) return "the store is damaged, and there is no journal to rebuild it from";
  if (mark === undefined || mark.flushed === mark.applied) return undefined;
  return "the journal is gone, and the store had not been flushed";
}

function rebuildReason(
  opened: RowStore | undefined,
  mark: JournalMark | undefined,
  replayer: Replayer,
): string | undefined {
  if (opened === undefined) return "it could not be opened";
  if (mark === undefined) return "it does not say how much of the journal is in it";
  if (Buffer.compare(mark.id, replayer.id) !== 0) return "it belongs to another journal";
  return replayer.reaches(mark.flushed) ? undefined : "the batches that follow its last flush are not in the journal";
}

/** Lists the files by number, with the journal ID and chain hash of their first record. Checkpoints sort first. */
async function openParts(files: JournalFiles): Promise<readonly OpenedPart[]> {
  const opened: OpenedPart[] = [];
  const found = await files.list();
  if (found.some(({ name }) => name === CHECKPOINT_DRAFT)) await files.remove(CHECKPOINT_DRAFT);
  for (const part of found.flatMap((entry) => partOf(entry) ?? [])) {
    // A process that died before it wrote the first record of a file has left it empty.
    if (part.size === 0) {
      await files.remove(part.name);
      continue;
    }
    const start = await startOf(files, part);
    opened.push({
      ...part,
      id: start === undefined ? undefined : decodeStart(start.payload).id,
      hash: start?.previous ?? FIRST_HASH,
    });
  }
  return opened.toSorted((left, right) => left.number - right.number);
}

/** Reports whether the file is left over from a replaced journal. A file with an unreadable id counts as ours. */
function isForeign(part: OpenedPart, id: Uint8Array): boolean {
  return part.id !== undefined && Buffer.compare(part.id, id) !== 0;
}

async function startOf(files: JournalFiles, { name }: JournalFileInfo): Promise<JournalRecord | undefined> {
  // Read only the start record. If it is damaged, searching the rest is futile without the journal ID.
  for await (const found of readRecords(beginningOf(files.read(name), START_BYTES_MAX), new Uint8Array())) {
    return found.kind === "record" && found.record.kind === "start" ? found.record : undefined;
  }
  return undefined;
}

async function* beginningOf(chunks: AsyncIterable<Uint8Array>, bytesMax: number): AsyncGenerator<Uint8Array, void> {
  let left = bytesMax;
  for await (const chunk of chunks) {
    yield chunk.subarray(0, left);
    left -= chunk.length;
    if (left <= 0) return;
  }
}

async function isEmpty(store: RowStore): Promise<boolean> {
  for await (const group of store.entries({ ...ALL, limit: 2 })) {
    if (group.some(({ key }) => Buffer.compare(key, JOURNAL_MARK) !== 0)) return false;
  }
  return true;
}

/** Replays the batches after a given one. */
class Replayer {
  readonly id: Uint8Array;
  replayed = 0;
  readonly #files: JournalFiles;
  readonly #checkpoint: OpenedPart | undefined;
  readonly #segments: readonly OpenedPart[];
  /** Replay starts after this batch. */
  #from = 0;
  /** Number of the last batch in the store. */
  #seq = 0;
  /** Number of the last batch that was read from the files. */
  #lastReadSeq = 0;
  /** The hash chain after batch `#lastReadSeq`; `undefined` until it has been read from a file. */
  #hash: Uint8Array | undefined;
  #torn: { readonly name: string; readonly at: number } | undefined;
  #lost: string | undefined;
  #damage: string | undefined;

  constructor(files: JournalFiles, parts: readonly OpenedPart[], id: Uint8Array) {
    this.#files = files;
    this.id = id;
    this.#checkpoint = parts.findLast(({ kind }) => kind === "checkpoint");
    this.#segments = parts.filter((part) => part.kind === "segment" && !isForeign(part, id));
  }

  /** Whether the segments go back to batch `seq + 1`. Always true without a checkpoint, as a rebuild would not help. */
  reaches(seq: number): boolean {
    if (this.#checkpoint === undefined) return true;
    const first = this.#segments[0]?.number ?? this.#checkpoint.number + 1;
    return first <= seq + 1;
  }

  sizeOf(name: string): number | undefined {
    return this.#torn?.name === name ? this.#torn.at : undefined;
  }

  async rebuild(store: StoreWriter): Promise<void> {
    if (this.#checkpoint !== undefined) await this.#loadCheckpoint(store, this.#checkpoint);
    else if (this.#segments[0]?.number !== 1) this.#lost = "the first batches of the journal are missing";
    await this.replay(store, this.#checkpoint?.number ?? 0);
  }

  async replay(store: StoreWriter, from: number): Promise<void> {
    this.#from = from;
    this.#seq = from;
    this.#lastReadSeq = this.#checkpoint?.number ?? 0;
    this.#hash = this.#checkpoint?.hash;
    // The rest of the checkpoint is read only when the store is rebuilt.
    if (this.#checkpoint !== undefined && this.#checkpoint.id === undefined) {
      this.#damage ??= `${this.#checkpoint.name} is damaged at its beginning`;
    }
    // A segment whose start record is torn says nothing of the batches before it, so reading begins at an earlier one.
    const first = this.#segments.findLastIndex(({ number, id }) => number <= from + 1 && id !== undefined);
    const segments = this.#segments.slice(Math.max(0, first));
    for (const segment of segments) await this.#readSegment(store, segment, segment === segments.at(-1));
  }

  /** Truncates a torn append, which would look like corruption once another record follows it. */
  async truncateTornAppend(): Promise<void> {
    if (this.#torn === undefined) return;
    const { name, at } = this.#torn;
    if (at === 0) await this.#files.remove(name);
    else await this.#files.truncate(name, at);
  }

  /** `mark` is the store's mark, or `undefined` if the store was rebuilt. */
  outcome(mark: JournalMark | undefined): {
    readonly end: JournalEnd;
    readonly lost: string | undefined;
    readonly damage: string | undefined;
  } {
    const seq = Math.max(this.#seq, mark?.applied ?? 0);
    const end = { id: this.id, seq, hash: this.#hash ?? FIRST_HASH };
    if (mark === undefined || mark.applied <= this.#lastReadSeq) return { end, lost: this.#lost, damage: this.#damage };

    const missing = `it ends at batch ${this.#lastReadSeq}, and the store has batch ${mark.applied}`;
    const isInStore = mark.flushed >= mark.applied;
    return { end, lost: this.#lost ?? (isInStore ? undefined : missing), damage: missing };
  }

  async #loadCheckpoint(store: StoreWriter, { name }: OpenedPart): Promise<void> {
    let isComplete = false;
    for await (const found of readRecords(this.#files.read(name), this.id)) {
      if (found.kind !== "record" || !found.isChained) {
        this.#lost ??= `${name} is damaged`;
        continue;
      }
      if (found.record.kind === "rows") await store.write(decodeBatch(found.record.payload).writes);
      isComplete = found.record.kind === "end";
    }
    if (!isComplete) this.#lost ??= `${name} is truncated`;
  }

  async #readSegment(store: StoreWriter, { name, number, size }: OpenedPart, isLast: boolean): Promise<void> {
    if (number > this.#seq + 1) this.#recordMissing(number - 1, `the batches before ${name} are in no file`);
    // A segment may begin before the first wanted batch; up to there it is read only to verify the hash chain.
    let next = number;
    /** Set after a damaged record, until the number of the next one tells which batch it was. */
    let broken: string | undefined;

    for await (const found of readRecords(this.#files.read(name), this.id)) {
      if (found.kind === "damaged") broken ??= `${name} is damaged at byte ${found.at}`;
      else if (found.kind === "torn") {
        // Not a torn append if sectors were unreadable, or if data follows a bad start record (it is synced first).
        const isTornAppend = isLast && !this.#files.hasGaps(name) && (found.at > 0 || size <= START_BYTES_MAX);
        if (isTornAppend) this.#torn = { name, at: found.at };
        else broken ??= `${name} is damaged at byte ${found.at}`;
      } else if (found.record.kind === "start") this.#continueChain(found.record.previous, number - 1);
      else {
        const { seq, writes } = decodeBatch(found.record.payload);
        if (broken === undefined && !found.isChained) {
          this.#recordMissing(seq, `batch ${seq} does not follow the one before it`);
        }
        if (seq > next) broken ??= `batch ${next} is missing in ${name}`;
        // If no number is missing, only the record that opens the file was damaged, and every batch is there.
        if (broken !== undefined) this.#recordMissing(seq > next ? seq - 1 : 0, broken);
        broken = undefined;
        next = seq + 1;
        if (seq > this.#from) await this.#write(store, writes);
        this.#seq = Math.max(this.#seq, seq);
        this.#lastReadSeq = seq;
        this.#hash = chainHashAfter(found.record);
      }
    }
    if (broken !== undefined) this.#recordMissing(next, broken);
  }

  /** Verifies and adopts the hash chain value with which a segment continues after batch `seq`. */
  #continueChain(hash: Uint8Array, seq: number): void {
    if (this.#hash !== undefined && seq === this.#lastReadSeq && Buffer.compare(this.#hash, hash) !== 0) {
      this.#recordMissing(seq, `batch ${seq} is not the one that the next segment follows`);
    }
    this.#lastReadSeq = seq;
    this.#hash = hash;
  }

  async #write(store: StoreWriter, writes: readonly KvWrite[]): Promise<void> {
    await store.write(writes);
    this.replayed += 1;
  }

  #recordMissing(seq: number, reason: string): void {
    if (seq > this.#from) this.#lost ??= reason;
    else this.#damage ??= reason;
  }
}
