/**
 * Caches query results until one of the rows that they were computed from changes.
 *
 * Manual invalidation is error-prone: a tag moves, or a blob is deleted from one repository and not from another
 * (CVE-2026-35172 was such a cache). Here it is automatic. A query runs over a view that records its read set: every
 * row and range. The single writer reports the rows of each batch before it acknowledges the batch, and every result
 * that read one of them is dropped at once. Reads of absent rows are recorded too, so a result is dropped when such a
 * row appears. `undefined` is never cached.
 */
import { LRUCache } from "lru-cache";
import type { Row, RowSource, RowsOptions, View } from "../rows/view.ts";
import type { Write } from "../rows/writes.ts";
import { groupOf, type Key, type KeySpan } from "../schema/keys.ts";
import { MetadataReader } from "./metadata-reader.ts";

export type QueryCacheOptions<Result> = {
  /** Maximum total size of the cached results. */
  readonly bytesMax: number;
  readonly bytesOf: (answer: Result) => number;
};

type CacheEntry<Result> = { readonly answer: Result; readonly readSet: ReadSet };

/** Approximate memory overhead per cache entry. */
const ENTRY_BYTES = 1_024;

export class QueryCache<Result> {
  readonly #view: View;
  readonly #options: QueryCacheOptions<Result>;
  readonly #entries: LRUCache<string, CacheEntry<Result>>;
  readonly #inFlight = new Set<ReadSet>();
  readonly #byRow = new Map<string, Set<string>>();
  readonly #byGroup = new Map<string, Set<string>>();

  constructor(source: RowSource, options: QueryCacheOptions<Result>) {
    this.#view = source.view;
    this.#options = options;
    this.#entries = new LRUCache({
      maxSize: options.bytesMax,
      dispose: ({ readSet }, name) => this.#unindex(name, readSet),
    });
    source.onWritten((rows) => this.#invalidate(rows));
  }

  peek(name: string): Result | undefined {
    return this.#entries.get(name)?.answer;
  }

  delete(name: string): void {
    this.#entries.delete(name);
  }

  /** Returns the cached result, or that of `compute`, which may depend on nothing but the rows and `name`. */
  async get(
    name: string,
    compute: (reader: MetadataReader) => Promise<Result | undefined>,
  ): Promise<Result | undefined> {
    const cached = this.peek(name);
    if (cached !== undefined) return cached;

    const readSet = new ReadSet(this.#view);
    this.#inFlight.add(readSet);
    try {
      const answer = await compute(new MetadataReader(readSet));
      if (answer !== undefined && readSet.isValid) this.#store(name, answer, readSet);
      return answer;
    } finally {
      this.#inFlight.delete(readSet);
    }
  }

  #store(name: string, answer: Result, readSet: ReadSet): void {
    const bytes = ENTRY_BYTES + name.length + this.#options.bytesOf(answer);
    if (!this.#entries.set(name, { answer, readSet }, { size: bytes }).has(name)) return;
    for (const row of readSet.rowNames) addTo(this.#byRow, row, name);
    for (const group of readSet.groups) addTo(this.#byGroup, group, name);
  }

  #invalidate(rows: readonly Write[]): void {
    if (this.#byRow.size + this.#byGroup.size + this.#inFlight.size === 0) return;
    for (const { key: row } of rows) {
      const group = groupOf(row);
      for (const readSet of this.#inFlight) readSet.invalidateIfRead(row, group);
      for (const name of this.#byRow.get(row) ?? []) this.#entries.delete(name);
      if (group === undefined) continue;
      for (const name of this.#byGroup.get(group) ?? []) this.#entries.delete(name);
    }
  }

  #unindex(name: string, readSet: ReadSet): void {
    for (const row of readSet.rowNames) removeFrom(this.#byRow, row, name);
    for (const group of readSet.groups) removeFrom(this.#byGroup, group, name);
  }
}

/** A view that records the keys that were read, and the key prefixes (*groups*) that were scanned. */
class ReadSet implements View {
  readonly rowNames = new Set<string>();
  readonly groups = new Set<string>();
  readonly #inner: View;
  #isValid = true;

  constructor(below: View) {
    this.#inner = below;
  }

  /** Whether nothing that was read has changed since, and every scan stayed within one key group, which can be tracked. */
  get isValid(): boolean {
    return this.#isValid;
  }

  async get(key: Key): Promise<Uint8Array | undefined> {
    this.rowNames.add(key);
    return await this.#inner.get(key);
  }

  rows(span: KeySpan, options?: RowsOptions): AsyncIterable<Row> {
    const group = groupOf(span.from);
    const isInOneGroup = group !== undefined && groupOf(span.to) === group;
    if (isInOneGroup) this.groups.add(group);
    else this.#isValid = false;
    return this.#inner.rows(span, options);
  }

  invalidateIfRead(row: string, group: string | undefined): void {
    if (this.rowNames.has(row) || (group !== undefined && this.groups.has(group))) this.#isValid = false;
  }
}

function addTo(index: Map<string, Set<string>>, key: string, name: string): void {
  const names = index.get(key);
  if (names === undefined) index.set(key, new Set([name]));
  else names.add(name);
}

function removeFrom(index: Map<string, Set<string>>, key: string, name: string): void {
  const names = index.get(key);
  names?.delete(name);
  if (names?.size === 0) index.delete(key);
}
