/** Reads a backup's metadata dump without loading it. Rows are in key order, so each batch's last key is the index. */
import { LRUCache } from "lru-cache";
import { invariant } from "../../../shared/invariant.ts";
import type { KvEntry } from "../../ports/kv.ts";
import type { Row, RowsOptions, View } from "../rows/view.ts";
import { verifyChecksum } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import { batchesOfDump, rowsOfBatch } from "./metadata-dump.ts";

const CACHED_BYTES = 16 * 1024 * 1024;

type Batch = { readonly lastKey: Uint8Array; readonly start: number; readonly length: number };
type ReadAt = (start: number, length: number) => Promise<Uint8Array>;

export class DumpView implements View {
  readonly #batches: readonly Batch[];
  readonly #readAt: ReadAt;
  readonly #cached = new LRUCache<Batch, readonly KvEntry[]>({ maxSize: CACHED_BYTES });

  private constructor(batches: readonly Batch[], readAt: ReadAt) {
    this.#batches = batches;
    this.#readAt = readAt;
  }

  /** `readAt` reads a part of `dump` again. @throws {MalformedBytesError} when the dump is truncated. */
  static async open(dump: AsyncIterable<Uint8Array>, readAt: ReadAt): Promise<DumpView> {
    const batches: Batch[] = [];
    for await (const { start, bytes } of batchesOfDump(dump)) {
      const last = rowsOfBatch(bytes).at(-1);
      // A copy, because the key would keep its whole batch in memory.
      if (last !== undefined) batches.push({ lastKey: new Uint8Array(last.key), start, length: bytes.length });
    }
    return new DumpView(batches, readAt);
  }

  async get(key: keys.Key): Promise<Uint8Array | undefined> {
    for await (const { value } of this.rows({ from: key, to: keys.justAfter(key) })) return value;
    return undefined;
  }

  async *rows(span: keys.KeySpan, { reverse, limit }: RowsOptions = {}): AsyncGenerator<Row, void> {
    invariant(reverse !== true, "a dump is read in key order");
    const [from, to] = [keys.bytesOf(span.from), keys.bytesOf(span.to)];
    let rowsLeft = limit ?? Number.POSITIVE_INFINITY;
    for (const batch of startingAt(from, this.#batches, ({ lastKey }) => lastKey)) {
      for (const { key, value } of startingAt(from, await this.#read(batch), (row) => row.key)) {
        if (rowsLeft === 0 || Buffer.compare(key, to) >= 0) return;
        rowsLeft -= 1;
        yield { key, value: verifyChecksum(key, value) };
      }
    }
  }

  async #read(batch: Batch): Promise<readonly KvEntry[]> {
    const rows = this.#cached.get(batch) ?? rowsOfBatch(await this.#readAt(batch.start, batch.length));
    this.#cached.set(batch, rows, { size: batch.length });
    return rows;
  }
}

/** Yields the items whose key is `from` or later, and finds the first by binary search. */
function* startingAt<Item>(
  from: Uint8Array,
  sorted: readonly Item[],
  keyOf: (item: Item) => Uint8Array,
): Generator<Item, void> {
  let low = 0;
  for (let high = sorted.length; low < high; ) {
    const middle = (low + high) >>> 1;
    const item = sorted[middle];
    if (item !== undefined && Buffer.compare(keyOf(item), from) < 0) low = middle + 1;
    else high = middle;
  }
  for (let item = sorted[low]; item !== undefined; item = sorted[low]) {
    yield item;
    low += 1;
  }
}
