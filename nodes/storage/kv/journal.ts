/**
 * The write-ahead journal, from which the metadata store can be rebuilt. The store, LevelDB, is fast and keeps rows in
 * order, but after a bit flip it may serve wrong data or lose acknowledged rows. So every batch is first appended to a
 * file that only ever grows, and only that file is synced.
 *
 *   segment-0000000000000001      batches from 1 on, in order, until the segment is full
 *   segment-0000000000004711      batches from 4711 on
 *   checkpoint-0000000000004000   every row as it was after batch 4000
 *
 * A record is a batch as the store gets it: the checksummed rows, including all derived ones. The alternative was to
 * keep only the ops and merge them again. It halves the journal, but a rebuild would depend on every version that ever
 * merged, and there are no ops for what exists on this node alone: uploads, links and blobs. Replay is idempotent:
 * writing a batch twice, or over a store that has later ones, does no harm as long as all later ones follow.
 *
 * A checkpoint replaces all batches before it. It is begun when the segments have outgrown the last checkpoint (and a
 * minimum) and half of the journal is outdated (`live-bytes.ts`). So the journal takes about twice the size of the live
 * rows, and three times while a checkpoint is being written. A checkpoint is renamed into place only when it is
 * complete, and what it replaces is removed after that.
 */

import { totalSize } from "../../../shared/collections/total-size.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { JournalFile, JournalFileEntry, JournalFiles } from "../../ports/journal-files.ts";
import type { KvWrite } from "../../ports/kv.ts";
import { readRecords } from "./journal-reader.ts";
import {
  chainHashAfter,
  decodeBatch,
  encodeBatch,
  encodeRecord,
  encodeStart,
  type JournalRecord,
  type RecordKind,
} from "./journal-record.ts";
import { LastWrites } from "./last-writes.ts";

const NAME = /^(segment|checkpoint)-(\d{16})$/;
/** Temporary file of a checkpoint in progress. Safe to delete after a crash. */
export const CHECKPOINT_DRAFT = "checkpoint.new";
/** Bytes of a checkpoint that are appended and synced at a time. */
const CHECKPOINT_APPEND_BYTES = 1024 * 1024;
const PAUSE_EVERY_BYTES = 1024 * 1024;

/** A file of the journal. `number` is the first batch of a segment, and the last batch that a checkpoint covers. */
export type JournalFileInfo = {
  readonly kind: "segment" | "checkpoint";
  readonly number: number;
  readonly name: string;
  readonly size: number;
};

export function partOf({ name, size }: JournalFileEntry): JournalFileInfo | undefined {
  const [, kind, number] = NAME.exec(name) ?? [];
  return kind === "segment" || kind === "checkpoint" ? { kind, number: Number(number), name, size } : undefined;
}

function nameOf(kind: JournalFileInfo["kind"], number: number): string {
  return `${kind}-${String(number).padStart(16, "0")}`;
}

/** The number of a batch, and the hash chain after it. */
export type JournalPosition = { readonly seq: number; readonly hash: Uint8Array };
/** The position of a journal's last batch. */
export type JournalEnd = JournalPosition & { readonly id: Uint8Array };

/** A journal that is open for writing. Calls must not overlap, but batches may be appended during `checkpoint`. */
export class Journal {
  readonly id: Uint8Array;
  readonly #files: JournalFiles;
  #seq: number;
  #hash: Uint8Array;
  #parts: readonly JournalFileInfo[];
  #file: JournalFile | undefined;

  /** `parts` are the existing files. The next batch begins a new segment unless `resume` is called. */
  constructor(files: JournalFiles, end: JournalEnd, parts: readonly JournalFileInfo[]) {
    this.#files = files;
    this.id = end.id;
    this.#seq = end.seq;
    this.#hash = end.hash;
    this.#parts = parts;
  }

  get seq(): number {
    return this.#seq;
  }

  /** Size of the segment that is being written. */
  get segment(): { readonly bytes: number; readonly batches: number } {
    const last = this.#file === undefined ? undefined : this.#segments.at(-1);
    return last === undefined ? { bytes: 0, batches: 0 } : { bytes: last.size, batches: this.#seq - last.number + 1 };
  }

  /** Sizes in bytes of all segments together, and of the last checkpoint. */
  get sizes(): { readonly segments: number; readonly checkpoint: number } {
    const checkpoint = this.#checkpoint?.size ?? 0;
    return { segments: totalSize(this.#segments), checkpoint };
  }

  /** Continues the last segment, which must be intact up to its end. */
  async resume(): Promise<void> {
    const last = this.#segments.at(-1);
    if (last !== undefined) this.#file = await this.#files.open(last.name);
  }

  /**
   * Appends the next batch, which is durable when this resolves. After a rejection with anything but a `DiskFullError`,
   * nothing more may be appended.
   */
  async append(writes: readonly KvWrite[]): Promise<void> {
    const file = this.#file ?? (await this.#beginSegment());
    const record = {
      kind: "batch",
      previous: this.#hash,
      payload: encodeBatch({ seq: this.#seq + 1, writes }),
    } as const;
    const bytes = encodeRecord(record, this.id);
    await file.append(bytes);
    this.#seq += 1;
    this.#hash = chainHashAfter(record);
    this.#grow(bytes.length);
  }

  async endSegment(): Promise<void> {
    await this.#file?.close();
    this.#file = undefined;
  }

  async close(): Promise<void> {
    await this.endSegment();
  }

  /** Returns the last write to `key`, unless damage may hide it. Scans the whole journal; appends may continue. */
  async lastWriteTo(key: Uint8Array): Promise<KvWrite | undefined> {
    return await this.#retryIfPruned(async () => await this.#lastWriteTo(key));
  }

  /**
   * Returns the last writes of the batches after `from` up to `to`. Returns `undefined` if one of them is missing or
   * damaged, if the hash chain does not lead from the one to the other, or if the writes exceed `bytesMax`.
   */
  async writesBetween(from: JournalPosition, to: JournalPosition, bytesMax: number): Promise<LastWrites | undefined> {
    const writes = new LastWrites();
    let { seq, hash } = from;
    const first = this.#segments.findLastIndex(({ number }) => number <= from.seq + 1);
    for await (const record of this.#batchesIn(seq >= to.seq || first < 0 ? [] : this.#segments.slice(first))) {
      if (Buffer.compare(record.previous, hash) !== 0) continue;
      // Copied, because a write that is kept would keep its whole chunk of the file in memory.
      const batch = decodeBatch(Buffer.from(record.payload));
      for (const write of batch.writes) writes.add(write);
      [seq, hash] = [batch.seq, chainHashAfter(record)];
      if (writes.bytes > bytesMax) return undefined;
      if (seq >= to.seq) break;
    }
    return seq === to.seq && Buffer.compare(hash, to.hash) === 0 ? writes : undefined;
  }

  /** Yields the intact batches. */
  async *#batchesIn(segments: readonly JournalFileInfo[]): AsyncGenerator<JournalRecord, void> {
    for (const { name } of segments) {
      for await (const found of this.#recordsIn(name)) {
        if (found.kind === "record" && found.record.kind === "batch") yield found.record;
      }
    }
  }

  /** A file that no longer exists has none. */
  async *#recordsIn(name: string): ReturnType<typeof readRecords> {
    try {
      yield* readRecords(this.#files.read(name), this.id);
    } catch (cause) {
      if ((await this.#files.list()).some((file) => file.name === name)) throw cause;
    }
  }

  /**
   * Returns why the store could not be rebuilt from the journal, if it could not. Scans all files, and awaits `pause`
   * periodically; batches may be appended meanwhile.
   */
  async findDamage(pause: () => Promise<void>): Promise<string | undefined> {
    return await this.#retryIfPruned(async () => {
      let seq = 0;
      for (const part of this.#partsForRebuild) {
        // Uses the current checkpoint, which may meanwhile have replaced the earlier segments.
        const covered = Math.max(seq, this.#checkpoint?.number ?? 0);
        if (followsGap(part, covered)) return `the batches before ${part.name} are in no file`;
        const { bytes, batches } = await this.#intactPrefixOf(part, pause);
        if (bytes < part.size && this.#has(part)) return `${part.name} is damaged at byte ${bytes}`;
        if (part.kind === "segment") seq = part.number + batches - 1;
      }
      return undefined;
    });
  }

  /** Whether any journal file has had unreadable sectors. */
  get hasGaps(): boolean {
    return this.#parts.some(({ name }) => this.#files.hasGaps(name));
  }

  /** Measures the part of the file before its first damage. */
  async #intactPrefixOf(
    { name }: JournalFileInfo,
    pause: () => Promise<void>,
  ): Promise<{ bytes: number; batches: number }> {
    const intact = { bytes: 0, batches: 0 };
    for await (const found of this.#recordsIn(name)) {
      if (found.kind !== "record" || !found.isChained) break;
      if (Math.floor(found.end / PAUSE_EVERY_BYTES) > Math.floor(intact.bytes / PAUSE_EVERY_BYTES)) await pause();
      intact.bytes = found.end;
      if (found.record.kind === "batch") intact.batches += 1;
    }
    return intact;
  }

  async #retryIfPruned<T>(read: () => Promise<T>): Promise<T> {
    while (true) {
      const parts = this.#parts;
      try {
        return await read();
      } catch (cause) {
        // If one of the files is gone, a checkpoint has replaced it, and the reading starts again.
        if (parts.every((part) => this.#has(part))) throw cause;
      }
    }
  }

  async #lastWriteTo(key: Uint8Array): Promise<KvWrite | undefined> {
    let last: KvWrite | undefined;
    const [start, end] = [this.#checkpoint?.number ?? 0, this.#seq];
    let read = start;
    for (const part of this.#partsForRebuild) {
      // A later write may have been wherever batches are missing or damaged.
      if (followsGap(part, read)) last = undefined;
      for await (const found of readRecords(this.#files.read(part.name), this.id)) {
        if (found.kind === "damaged" || (found.kind === "torn" && found.at < part.size)) last = undefined;
        if (found.kind !== "record" || found.record.kind === "start") continue;
        const { seq, writes } = decodeBatch(found.record.payload);
        read = Math.max(read, seq);
        // A segment may begin before the checkpoint. Those batches are older than the checkpoint's rows.
        if (found.record.kind === "batch" && seq <= start) continue;
        last = writes.findLast((write) => Buffer.compare(write.key, key) === 0) ?? last;
      }
    }
    return read < end ? undefined : last;
  }

  /** Returns the end of the journal, for a checkpoint of the rows as they are at this moment. */
  end(): JournalEnd {
    return { id: this.id, seq: this.#seq, hash: this.#hash };
  }

  /**
   * Writes a checkpoint of `rows`, which are those after the batch at `end`. Batches may be appended meanwhile. Leaves
   * nothing behind when it rejects.
   */
  async checkpoint(end: JournalEnd, rows: AsyncIterable<readonly KvWrite[]>): Promise<void> {
    await this.#files.remove(CHECKPOINT_DRAFT);
    let size = 0;
    try {
      size = await this.#writeDraft(end, rows);
    } catch (cause) {
      // The draft is as large as all rows, and may itself have filled the disk.
      await this.#files.remove(CHECKPOINT_DRAFT);
      throw cause;
    }
    const name = nameOf("checkpoint", end.seq);
    await this.#files.rename(CHECKPOINT_DRAFT, name);
    const others = this.#parts.filter((part) => part.name !== name);
    const newCheckpoint: JournalFileInfo = { kind: "checkpoint", number: end.seq, name, size };
    this.#parts = [...others, newCheckpoint].toSorted(byNumber);
  }

  /** Removes every file but the last checkpoint. Used when the others are damaged or belong to a replaced journal. */
  async keepOnlyCheckpoint(): Promise<void> {
    const checkpoint = this.#checkpoint;
    const others = this.#parts.filter((part) => part !== checkpoint);
    this.#parts = checkpoint === undefined ? [] : [checkpoint];
    for (const { name } of others) await this.#files.remove(name);
  }

  /** Removes all files up to the last checkpoint, which was taken at the end of a segment. The store has flushed them. */
  async dropBeforeCheckpoint(): Promise<void> {
    const checkpoint = this.#checkpoint;
    invariant(checkpoint !== undefined, "a checkpoint was written");
    for (const part of this.#parts.filter((one) => one !== checkpoint && one.number <= checkpoint.number)) {
      await this.#remove(part);
    }
  }

  /** Removes files that the last checkpoint replaces, but not batches after `flushedSeq`, which the store may need. */
  async prune(flushedSeq: number): Promise<void> {
    const checkpoint = this.#checkpoint;
    if (checkpoint === undefined) return;
    const needed = Math.min(checkpoint.number, flushedSeq);
    const segments = this.#segments;
    for (const part of this.#parts) {
      const next = segments[segments.indexOf(part) + 1];
      const isReplaced =
        part.kind === "checkpoint" ? part.number < checkpoint.number : next !== undefined && next.number <= needed + 1;
      if (isReplaced) await this.#remove(part);
    }
  }

  async #remove(part: JournalFileInfo): Promise<void> {
    // Unlisted before it is removed, so that a reader that finds the file missing can tell that it was pruned.
    this.#parts = this.#parts.filter((other) => other !== part);
    await this.#files.remove(part.name);
  }

  #has({ name }: JournalFileInfo): boolean {
    return this.#parts.some((part) => part.name === name);
  }

  /** The last checkpoint, then the segments. */
  get #partsForRebuild(): readonly JournalFileInfo[] {
    return this.#checkpoint === undefined ? this.#segments : [this.#checkpoint, ...this.#segments];
  }

  get #checkpoint(): JournalFileInfo | undefined {
    return this.#parts.findLast(({ kind }) => kind === "checkpoint");
  }

  get #segments(): readonly JournalFileInfo[] {
    return this.#parts.filter(({ kind }) => kind === "segment");
  }

  async #beginSegment(): Promise<JournalFile> {
    const number = this.#seq + 1;
    const name = nameOf("segment", number);
    // A process that died before its first batch may have left a segment of this name without any batch.
    await this.#files.remove(name);
    const file = await this.#files.open(name);
    const bytes = encodeRecord(startOf({ id: this.id, seq: this.#seq, hash: this.#hash }), this.id);
    try {
      await file.append(bytes);
    } catch (cause) {
      await file.close();
      throw cause;
    }
    this.#file = file;
    const others = this.#parts.filter((part) => part.name !== name);
    const newSegment: JournalFileInfo = { kind: "segment", number, name, size: bytes.length };
    this.#parts = [...others, newSegment].toSorted(byNumber);
    return file;
  }

  /** Returns the size of the draft in bytes. */
  async #writeDraft(end: JournalEnd, rows: AsyncIterable<readonly KvWrite[]>): Promise<number> {
    const file = await this.#files.open(CHECKPOINT_DRAFT);
    try {
      return await this.#writeRows(file, end, rows);
    } finally {
      await file.close();
    }
  }

  async #writeRows(file: JournalFile, end: JournalEnd, rows: AsyncIterable<readonly KvWrite[]>): Promise<number> {
    let hash = end.hash;
    let size = 0;
    const put = async (kind: RecordKind, payload: Uint8Array): Promise<void> => {
      const record = { kind, previous: hash, payload };
      const bytes = encodeRecord(record, end.id);
      hash = chainHashAfter(record);
      size += bytes.length;
      await file.append(bytes);
    };

    const start = encodeRecord(startOf(end), end.id);
    await file.append(start);
    size += start.length;
    for await (const writes of inGroups(rows, CHECKPOINT_APPEND_BYTES)) {
      await put("rows", encodeBatch({ seq: end.seq, writes }));
    }
    await put("end", encodeBatch({ seq: end.seq, writes: [] }));
    return size;
  }

  #grow(bytes: number): void {
    const segment = this.#segments.at(-1);
    invariant(segment !== undefined, "a batch lies in a segment");
    this.#parts = this.#parts.map((part) => (part === segment ? { ...part, size: part.size + bytes } : part));
  }
}

/** Reports whether batches between `seq` and the segment are missing: a file is gone, or has lost its end. */
function followsGap({ kind, number }: JournalFileInfo, seq: number): boolean {
  return kind === "segment" && number > seq + 1;
}

function startOf({ id, seq, hash }: JournalEnd): {
  readonly kind: "start";
  readonly previous: Uint8Array;
  readonly payload: Uint8Array;
} {
  return { kind: "start", previous: hash, payload: encodeStart({ id, next: seq + 1 }) };
}

/** Rearranges `writes` into groups of about `bytesMax` bytes, in order. */
export async function* inGroups(
  writes: AsyncIterable<readonly KvWrite[]>,
  bytesMax: number,
): AsyncGenerator<readonly KvWrite[], void> {
  let group: KvWrite[] = [];
  let bytes = 0;
  for await (const some of writes) {
    for (const write of some) {
      group.push(write);
      bytes += write.key.length + (write.kind === "put" ? write.value.length : 0);
      if (bytes < bytesMax) continue;
      yield group;
      group = [];
      bytes = 0;
    }
  }
  if (group.length > 0) yield group;
}

function byNumber(left: JournalFileInfo, right: JournalFileInfo): number {
  return left.number - right.number;
}
