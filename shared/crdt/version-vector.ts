/**
 * Which ops a node holds: for each origin everything up to `upto`, its *head*, and single dots beyond it. Dots appear
 * beyond the head during a catch-up session, which applies entries immediately but advances the heads only when it
 * completes. A vector must include them: if it forgot them and the source died, the node would request and advertise
 * the wrong ops. See docs/internals/architecture.md, rules R1 and R2.
 */

import { isOrigin, type Origin } from "../cluster/identity.ts";
import { ByteReader, ByteWriter, MalformedBytesError } from "../encoding/bytes.ts";
import { sha256 } from "../encoding/sha256.ts";
import { invariant } from "../invariant.ts";
import { VECTOR_ORIGINS_MAX, VECTOR_RANGES_SENT_MAX } from "../limits.ts";

/**
 * Maximum number of ranges in a version vector, over all origins: what an interrupted catch-up session may leave
 * behind.
 */
export const VECTOR_RANGES_MAX = 1_000_000;

/** The ID of an op: its origin and its 1-based sequence number. */
export type Dot = { readonly origin: Origin; readonly seq: number };

/** Both ends inclusive. */
export type SeqRange = { readonly from: number; readonly to: number };

export type VectorEntry = { readonly origin: Origin; readonly upto: number; readonly beyond: readonly SeqRange[] };

export function compareDots(left: Dot, right: Dot): number {
  if (left.origin !== right.origin) return left.origin < right.origin ? -1 : 1;
  return left.seq - right.seq;
}

/** Below this ratio of list lengths, inserting ranges one by one is faster than merging the lists. */
const MERGE_LENGTH_RATIO = 16;

/** `beyond` is sorted; its ranges neither overlap nor touch one another, nor `upto`. */
type Progress = { upto: number; beyond: SeqRange[] };

export class VersionVector {
  readonly #progress = new Map<Origin, Progress>();

  static from(entries: Iterable<VectorEntry>): VersionVector {
    const vector = new VersionVector();
    for (const entry of entries) vector.#mergeEntry(entry);
    return vector;
  }

  /** Returns the vector without gaps that holds the ops of each origin up to its head. */
  static upto(heads: Iterable<readonly [origin: Origin, upto: number]>): VersionVector {
    return VersionVector.from(Array.from(heads, ([origin, upto]) => ({ origin, upto, beyond: [] })));
  }

  /** Whether it has more origins or ranges than `decodeVersionVector` accepts. */
  get isOversized(): boolean {
    let ranges = 0;
    for (const { beyond } of this.#progress.values()) ranges += beyond.length;
    return this.#progress.size > VECTOR_ORIGINS_MAX || ranges > VECTOR_RANGES_MAX;
  }

  /** Returns the highest number up to which nothing of `origin` is missing; 0 when there is none. */
  upto(origin: Origin): number {
    return this.#progress.get(origin)?.upto ?? 0;
  }

  /** Returns the highest number of `origin` that is held, even if lower ones are missing; 0 when none is held. */
  highest(origin: Origin): number {
    return this.#progress.get(origin)?.beyond.at(-1)?.to ?? this.upto(origin);
  }

  includes({ origin, seq }: Dot): boolean {
    return this.#includesRange(origin, { from: seq, to: seq });
  }

  /** Reports whether every dot of `other` is held here. */
  covers(other: VersionVector): boolean {
    for (const [origin, { upto, beyond }] of other.#progress) {
      if (!this.coversEntry({ origin, upto, beyond })) return false;
    }
    return true;
  }

  coversEntry({ origin, upto, beyond }: VectorEntry): boolean {
    return this.upto(origin) >= upto && beyond.every((range) => this.#includesRange(origin, range));
  }

  /** Returns what is held of one origin. */
  entry(origin: Origin): VectorEntry {
    const { upto, beyond } = this.#progress.get(origin) ?? { upto: 0, beyond: [] };
    return { origin, upto, beyond: [...beyond] };
  }

  add({ origin, seq }: Dot): void {
    this.addRange(origin, { from: seq, to: seq });
  }

  addRange(origin: Origin, range: SeqRange): void {
    invariant(range.from >= 1 && range.from <= range.to, "a range runs upwards from 1 or more");
    const progress = this.#progressOf(origin);
    insert(progress.beyond, range);
    advanceHead(progress);
  }

  /** Records that everything of `origin` up to `upto` is held; a lower number changes nothing. */
  advance(origin: Origin, upto: number): void {
    const progress = this.#progressOf(origin);
    progress.upto = Math.max(progress.upto, upto);
    advanceHead(progress);
  }

  merge(other: VersionVector): void {
    for (const [origin, { upto, beyond }] of other.#progress) this.#mergeEntry({ origin, upto, beyond });
  }

  /**
   * Returns a copy that fits into a message: with at most `rangesMax` ranges beyond the heads, the last ones of each
   * origin. A peer may send again what the copy leaves out.
   */
  truncated(rangesMax: number = VECTOR_RANGES_SENT_MAX): VersionVector {
    let left = rangesMax;
    const entries = this.entries().map(({ origin, upto, beyond }) => {
      const part = beyond.slice(Math.max(0, beyond.length - left));
      left -= part.length;
      return { origin, upto, beyond: part };
    });
    return VersionVector.from(entries);
  }

  /** Returns a copy, with only the last `rangesMax` ranges beyond each head. */
  clone(rangesMax: number = Number.POSITIVE_INFINITY): VersionVector {
    const copy = new VersionVector();
    for (const [origin, { upto, beyond }] of this.#progress) {
      copy.#progress.set(origin, { upto, beyond: beyond.slice(Math.max(0, beyond.length - rangesMax)) });
    }
    return copy;
  }

  /**
   * Returns the entries in the order of their origins, so that equal vectors have equal entries. Origins of which
   * nothing is held are left out.
   */
  entries(): readonly VectorEntry[] {
    const entries: VectorEntry[] = [];
    for (const [origin, { upto, beyond }] of this.#progress) {
      if (upto > 0 || beyond.length > 0) entries.push({ origin, upto, beyond: [...beyond] });
    }
    return entries.toSorted((left, right) => (left.origin < right.origin ? -1 : 1));
  }

  equals(other: VersionVector): boolean {
    return this.covers(other) && other.covers(this);
  }

  #mergeEntry({ origin, upto, beyond }: VectorEntry): void {
    this.advance(origin, upto);
    if (beyond.length === 0) return;
    const progress = this.#progressOf(origin);
    if (beyond.length < progress.beyond.length / MERGE_LENGTH_RATIO) {
      for (const range of beyond) insert(progress.beyond, range);
    } else progress.beyond = mergeRanges(progress.beyond, beyond);
    advanceHead(progress);
  }

  #includesRange(origin: Origin, { from, to }: SeqRange): boolean {
    const progress = this.#progress.get(origin);
    if (progress === undefined) return false;
    if (to <= progress.upto) return true;
    const held = progress.beyond[indexFrom(progress.beyond, to)];
    return held !== undefined && held.from <= Math.max(from, progress.upto + 1);
  }

  #progressOf(origin: Origin): Progress {
    const known = this.#progress.get(origin);
    if (known !== undefined) return known;
    const fresh: Progress = { upto: 0, beyond: [] };
    this.#progress.set(origin, fresh);
    return fresh;
  }
}

/**
 * Returns the index of the first range that ends at `seq` or later, by binary search. A catch-up session adds dots one
 * at a time, and leaves as many ranges as there are gaps of superseded dots between its entries.
 */
function indexFrom(ranges: readonly SeqRange[], seq: number): number {
  let low = 0;
  let high = ranges.length;
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    const range = ranges[middle];
    if (range !== undefined && range.to < seq) low = middle + 1;
    else high = middle;
  }
  return low;
}

/**
 * Merges two long lists of ranges. Sorting them together takes about linear time, because each is already in order; a
 * binary search for the place of each range would take longer.
 */
function mergeRanges(left: readonly SeqRange[], right: readonly SeqRange[]): SeqRange[] {
  const ranges: SeqRange[] = [];
  for (const range of [...left, ...right].toSorted((one, other) => one.from - other.from)) append(ranges, range);
  return ranges;
}

/** Adds `range`, which must not begin before the last of `ranges`. */
function append(ranges: SeqRange[], range: SeqRange): void {
  const last = ranges.at(-1);
  if (last === undefined || last.to + 1 < range.from) ranges.push(range);
  else if (last.to < range.to) ranges[ranges.length - 1] = { from: last.from, to: range.to };
}

/** Inserts `range` in its place, and joins it with every range that it overlaps or touches. */
function insert(ranges: SeqRange[], range: SeqRange): void {
  const last = ranges.at(-1);
  // Catch-up sessions bring dots in order, so this is the usual case.
  if (last === undefined || last.from <= range.from) return append(ranges, range);
  const start = indexFrom(ranges, range.from - 1);
  let end = start;
  let { from, to } = range;
  for (let next = ranges[end]; next !== undefined && next.from <= range.to + 1; next = ranges[end]) {
    from = Math.min(from, next.from);
    to = Math.max(to, next.to);
    end += 1;
  }
  ranges.splice(start, end - start, { from, to });
}

/** Returns what is left of an entry without `holes`, which may be in any order and overlap. */
export function entryWithout({ origin, upto, beyond }: VectorEntry, holes: readonly SeqRange[]): VectorEntry {
  const gaps = mergeRanges([], holes);
  const left = new VersionVector();
  let index = 0;
  for (const { from, to } of upto === 0 ? beyond : [{ from: 1, to: upto }, ...beyond]) {
    let next = from;
    for (let gap = gaps[index]; gap !== undefined && gap.from <= to; gap = gaps[index]) {
      if (gap.from > next) left.addRange(origin, { from: next, to: gap.from - 1 });
      next = Math.max(next, gap.to + 1);
      if (gap.to > to) break;
      index += 1;
    }
    if (next <= to) left.addRange(origin, { from: next, to });
  }
  return left.entry(origin);
}

/** Moves `upto` past every range that it touches, and removes those ranges. */
function advanceHead(progress: Progress): void {
  let absorbedCount = 0;
  for (
    let next = progress.beyond[0];
    next !== undefined && next.from <= progress.upto + 1;
    next = progress.beyond[absorbedCount]
  ) {
    progress.upto = Math.max(progress.upto, next.to);
    absorbedCount += 1;
  }
  if (absorbedCount > 0) progress.beyond.splice(0, absorbedCount);
}

export function encodeVersionVector(vector: VersionVector): Uint8Array {
  const entries = vector.entries();
  const writer = new ByteWriter().writeVarint(entries.length);
  for (const { origin, upto, beyond } of entries) {
    writer.writeString(origin).writeVarint(upto).writeVarint(beyond.length);
    for (const { from, to } of beyond) writer.writeVarint(from).writeVarint(to);
  }
  return writer.finish();
}

export const VECTOR_HASH_BYTES = 16;

/** Returns a hash that is equal for two vectors exactly when they contain the same dots. */
export function vectorHash(vector: VersionVector): Uint8Array {
  return Uint8Array.from(sha256(encodeVersionVector(vector)).subarray(0, VECTOR_HASH_BYTES));
}

/** @throws {MalformedBytesError} when `bytes` are not the encoding of a version vector. */
export function decodeVersionVector(bytes: Uint8Array): VersionVector {
  const reader = new ByteReader(bytes);
  const vector = new VersionVector();
  const origins = reader.readVarint();
  if (origins > VECTOR_ORIGINS_MAX) throw new MalformedBytesError("a vector names too many origins");
  let rangesLeft = VECTOR_RANGES_MAX;
  let last: Origin | undefined;
  for (let left = origins; left > 0; left -= 1) {
    const origin = reader.readString();
    if (!isOrigin(origin)) throw new MalformedBytesError("an entry names no origin");
    if (last !== undefined && last >= origin) {
      throw new MalformedBytesError("entries come in the order of their origins");
    }
    rangesLeft -= readEntry(reader, origin, vector, rangesLeft);
    last = origin;
  }
  reader.expectEnd();
  return vector;
}

/** Reads one entry into `vector` and returns its number of ranges. */
function readEntry(reader: ByteReader, origin: Origin, vector: VersionVector, rangesMax: number): number {
  let end = reader.readVarint();
  vector.advance(origin, end);
  const ranges = reader.readVarint();
  if (ranges > rangesMax) throw new MalformedBytesError("a vector has too many gaps");
  if (end === 0 && ranges === 0) throw new MalformedBytesError("an entry holds nothing");
  for (let left = ranges; left > 0; left -= 1) {
    const from = reader.readVarint();
    const to = reader.readVarint();
    if (from <= end + 1 || from > to) throw new MalformedBytesError("ranges run upwards with gaps between them");
    vector.addRange(origin, { from, to });
    end = to;
  }
  return ranges;
}
