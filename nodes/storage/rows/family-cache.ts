/**
 * Cache of the small families of rows (see `keys.familyOf`) that were scanned recently. A push and the background work
 * after it ask some thirty times which manifests reference a new blob, and nearly always find none or one. A scan of the
 * store takes two trips through the thread pool. So a family is read whole at its first scan, and kept up to date by the
 * writer.
 */
import { LRUCache } from "lru-cache";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import type { Row, RowsOptions, View } from "./view.ts";
import type { Write } from "./writes.ts";

const FAMILY_ROWS_MAX = 4;
const BYTES_MAX = 4 * 1024 * 1024;
/** Approximate size of a family or a row without its key and value. */
const ENTRY_BYTES = 160;

/** In key order. Values are Latin-1 text, because a small buffer keeps its whole pool in memory. */
type Members = readonly (readonly [key: keys.Key, value: string])[];
type Family = Members | "too-large";

export class FamilyCache {
  readonly #below: View;
  readonly #families = new LRUCache<keys.Key, Family>({ maxSize: BYTES_MAX, sizeCalculation: sizeOf });
  /** Reads in flight. A write removes its family's entry, so that a read that may have seen old rows is not cached. */
  readonly #reading = new Map<keys.Key, Promise<Family | undefined>>();

  constructor(below: View) {
    this.#below = below;
  }

  /** Returns all rows of the span if they are in memory. */
  known(span: keys.KeySpan): readonly Row[] | undefined {
    const prefix = familyAround(span);
    return prefix === undefined ? undefined : rowsIn(this.#families.get(prefix), span);
  }

  /** Reports whether the row is known not to exist. */
  lacks(key: keys.Key): boolean {
    const prefix = keys.familyOf(key);
    const family = prefix === undefined ? undefined : this.#families.get(prefix);
    return typeof family === "object" && family.every(([name]) => name !== key);
  }

  /** Like `View.rows`, for a span that `known` has no answer for. */
  rows(span: keys.KeySpan, options: RowsOptions): AsyncIterable<Row> {
    const prefix = familyAround(span);
    const isWorthReading = prefix !== undefined && !this.#families.has(prefix) && options.reverse !== true;
    return isWorthReading ? this.#readThrough(prefix, span, options) : this.#below.rows(span, options);
  }

  /** Must be called when the write is durable. */
  written({ key, value }: Write): void {
    const prefix = keys.familyOf(key);
    if (prefix === undefined) return;
    this.#reading.delete(prefix);
    const family = this.#families.peek(prefix);
    if (typeof family !== "object") return;
    const members = family.filter(([name]) => name !== key);
    if (value !== undefined) members.push([key, keys.keyOf(value)]);
    this.#families.set(prefix, familyOf(members.toSorted(([left], [right]) => (left < right ? -1 : 1))));
  }

  /** Must be called when it is not known whether the store has a write. */
  forget(key: keys.Key): void {
    const prefix = keys.familyOf(key);
    if (prefix === undefined) return;
    this.#reading.delete(prefix);
    this.#families.delete(prefix);
  }

  async *#readThrough(prefix: keys.Key, span: keys.KeySpan, options: RowsOptions): AsyncGenerator<Row, void> {
    const rows = this.known(span) ?? rowsIn(await this.#readOnce(prefix), span);
    yield* rows?.slice(0, options.limit) ?? this.#below.rows(span, options);
  }

  async #readOnce(prefix: keys.Key): Promise<Family | undefined> {
    const read = this.#reading.getOrInsertComputed(prefix, async () => await this.#read(prefix));
    try {
      const family = await read;
      if (family !== undefined && this.#reading.get(prefix) === read) this.#families.set(prefix, family);
      return family;
    } finally {
      if (this.#reading.get(prefix) === read) this.#reading.delete(prefix);
    }
  }

  /** Returns `undefined` at a damaged row, which may lie outside the span that is requested. */
  async #read(prefix: keys.Key): Promise<Family | undefined> {
    const scan = this.#below.rows(keys.under(prefix), { limit: FAMILY_ROWS_MAX + 1 });
    const rows = await unlessDamaged(Array.fromAsync(scan));
    return rows && familyOf(rows.map(({ key, value }) => [keys.keyOf(key), keys.keyOf(value)]));
  }
}

function familyAround({ from, to }: keys.KeySpan): keys.Key | undefined {
  const prefix = keys.familyOf(from);
  return prefix !== undefined && to <= keys.under(prefix).to ? prefix : undefined;
}

function familyOf(members: Members): Family {
  return members.length > FAMILY_ROWS_MAX ? "too-large" : members;
}

function rowsIn(family: Family | undefined, { from, to }: keys.KeySpan): readonly Row[] | undefined {
  if (typeof family !== "object") return undefined;
  return family
    .filter(([key]) => from <= key && key < to)
    .map(([key, value]) => ({ key: keys.bytesOf(key), value: keys.bytesOf(value) }));
}

function sizeOf(family: Family, prefix: keys.Key): number {
  const members = typeof family === "object" ? family : [];
  return members.reduce(
    (sum, [key, value]) => sum + ENTRY_BYTES + key.length + value.length,
    ENTRY_BYTES + prefix.length,
  );
}
