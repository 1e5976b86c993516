/**
 * Reads a backup's metadata dump without loading it. Rows are in key order, so the last key of each *block* of rows is
 * the index. Blocks are much smaller than the dump's batches: lookups by digest are scattered over the whole dump, so in a
 * large one nearly each of them reads a block.
 */
import { LRUCache } from "lru-cache";
import { invariant } from "../../../shared/invariant.ts";
import type { KvEntry } from "../../ports/kv.ts";
import { decodeWrites, endOfWrite, keyOfWrite, SEQ_BYTES } from "../kv/journal-record.ts";
import type { Row, RowsOptions, View } from "../rows/view.ts";
import { verifyChecksum } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import { batchesOfDump } from "./metadata-dump.ts";

/** A block ends with the row that reaches this size. The index then takes about 1 % of the dump's size in memory. */
const BLOCK_BYTES = 16 * 1024;
const CACHED_BYTES = 16 * 1024 * 1024;

type Block = { readonly lastKey: keys.Key; readonly start: number; readonly length: number };
type ReadAt = (start: number, length: number) => Promise<Uint8Array>;

export class DumpView implements View {
  readonly #blocks: readonly Block[];
  readonly #readAt: ReadAt;
  readonly #cached = new LRUCache<Block, readonly KvEntry[]>({ maxSize: CACHED_BYTES });

  private constructor(blocks: readonly Block[], readAt: ReadAt) {
    this.#blocks = blocks;
    this.#readAt = readAt;
  }

  /** `readAt` reads a part of `dump` again. @throws {MalformedBytesError} when the dump is truncated. */
  static async open(dump: AsyncIterable<Uint8Array>, readAt: ReadAt): Promise<DumpView> {
    const blocks: Block[] = [];
    for await (const { start, bytes } of batchesOfDump(dump)) {
      for (let [from, at] = [SEQ_BYTES, SEQ_BYTES]; at < bytes.length;) {
        const end = endOfWrite(bytes, at);
        if (end - from >= BLOCK_BYTES || end === bytes.length) {
          blocks.push({ lastKey: keys.keyOf(keyOfWrite(bytes, at)), start: start + from, length: end - from });
          from = end;
        }
        at = end;
      }
    }
    return new DumpView(blocks, readAt);
  }

  async get(key: keys.Key): Promise<Uint8Array | undefined> {
    const block = this.#blocks[this.#firstBlockFrom(key)];
    if (block === undefined) return undefined;
    const [rows, bytes] = [await this.#read(block), keys.bytesOf(key)];
    const row = rows[firstRowFrom(rows, bytes)];
    return row !== undefined && Buffer.compare(row.key, bytes) === 0 ? verifyChecksum(row.key, row.value) : undefined;
  }

  async *rows(span: keys.KeySpan, options?: RowsOptions): AsyncGenerator<Row, void> {
    for await (const group of this.groups(span, options)) yield* group;
  }

  /** Like `rows`, a block at a time. */
  async *groups(span: keys.KeySpan, { reverse, limit }: RowsOptions = {}): AsyncGenerator<readonly Row[], void> {
    invariant(reverse !== true, "a dump is read in key order");
    let rowsLeft = limit ?? Number.POSITIVE_INFINITY;
    let isFirst = true;
    for (const block of this.#blocksOf(span)) {
      // The rest of a scan is not cached: it would evict the blocks of lookups, and its rows would not die young.
      const rows = rowsWithin(isFirst ? await this.#read(block) : await this.#decode(block), span, rowsLeft);
      isFirst = false;
      if (rows.length > 0) yield rows;
      rowsLeft -= rows.length;
      if (rowsLeft <= 0) return;
    }
  }

  /** Yields the rows of `span` whose keys `other` lacks. Skips the blocks that both have, as a patch leaves most. */
  async *rowsMissingFrom(other: DumpView, span: keys.KeySpan): AsyncGenerator<Row, void> {
    for (const block of this.#blocksOf(span)) {
      if (await this.#isAlsoIn(other, block)) continue;
      for (const row of rowsWithin(await this.#read(block), span)) {
        if ((await other.get(keys.keyOf(row.key))) === undefined) yield row;
      }
    }
  }

  async #isAlsoIn(other: DumpView, { lastKey, start, length }: Block): Promise<boolean> {
    const twin = other.#blocks[other.#firstBlockFrom(lastKey)];
    if (twin?.lastKey !== lastKey || twin.length !== length) return false;
    return Buffer.compare(await this.#readAt(start, length), await other.#readAt(twin.start, length)) === 0;
  }

  *#blocksOf({ from, to }: keys.KeySpan): Generator<Block, void> {
    for (let at = this.#firstBlockFrom(from); ; at += 1) {
      const block = this.#blocks[at];
      if (block === undefined) return;
      yield block;
      if (block.lastKey >= to) return;
    }
  }

  #firstBlockFrom(key: keys.Key): number {
    return countLeading(this.#blocks, ({ lastKey }) => lastKey < key);
  }

  async #read(block: Block): Promise<readonly KvEntry[]> {
    const cached = this.#cached.get(block);
    if (cached !== undefined) return cached;
    const rows = await this.#decode(block);
    this.#cached.set(block, rows, { size: block.length });
    return rows;
  }

  async #decode({ start, length }: Block): Promise<readonly KvEntry[]> {
    return decodeWrites(await this.#readAt(start, length)).filter((write) => write.kind === "put");
  }
}

function rowsWithin(rows: readonly KvEntry[], span: keys.KeySpan, limit = rows.length): readonly Row[] {
  const [first, end] = [firstRowFrom(rows, keys.bytesOf(span.from)), firstRowFrom(rows, keys.bytesOf(span.to))];
  const within = rows.slice(first, Math.min(end, first + limit));
  return within.map(({ key, value }) => ({ key, value: verifyChecksum(key, value) }));
}

function firstRowFrom(rows: readonly KvEntry[], from: Uint8Array): number {
  return countLeading(rows, ({ key }) => Buffer.compare(key, from) < 0);
}

/** Counts, by binary search, the items for which `isBefore` holds. They must all come first. */
function countLeading<Item>(sorted: readonly Item[], isBefore: (item: Item) => boolean): number {
  let low = 0;
  for (let high = sorted.length; low < high;) {
    const middle = (low + high) >>> 1;
    const item = sorted[middle];
    if (item !== undefined && isBefore(item)) low = middle + 1;
    else high = middle;
  }
  return low;
}
