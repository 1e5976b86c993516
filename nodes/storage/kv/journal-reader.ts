/** Reads one journal file, and distinguishes corruption from a torn final append. See `journal-record.ts`. */
import { chainHashAfter, decodeStart, HEADER_BYTES, headerAt, type JournalRecord, recordAt } from "./journal-record.ts";

export type ReadResult =
  /** `end` is the offset after the record. `isChained`: it continues the hash chain, or is the file's first record. */
  | { readonly kind: "record"; readonly record: JournalRecord; readonly end: number; readonly isChained: boolean }
  /** No intact record from offset `at` to the end of the file: the last append was interrupted. */
  | { readonly kind: "torn"; readonly at: number }
  /** The record at offset `at` is damaged, and intact records follow it. */
  | { readonly kind: "damaged"; readonly at: number };

/**
 * Yields the records of a file, read from its beginning as `chunks`. The caller may retain them. `journalId` seeds the
 * checksums, and is empty if unknown. With it, records are found even after a damaged first record.
 */
export async function* readRecords(
  chunks: AsyncIterable<Uint8Array>,
  journalId: Uint8Array,
): AsyncGenerator<ReadResult, void> {
  const source = new PeekableStream(chunks);
  let id = journalId;
  let chainHash: Uint8Array | undefined;

  try {
    while (!(await source.isAtEnd())) {
      const record = await peekRecord(source, id);
      if (record === undefined) {
        const damagedBytes = await bytesToNextRecord(source, id);
        if (damagedBytes === undefined) {
          yield { kind: "torn", at: source.at };
          return;
        }
        yield { kind: "damaged", at: source.at };
        source.skip(damagedBytes);
        continue;
      }
      source.skip(HEADER_BYTES + record.payload.length);
      const isChained = chainHash === undefined || Buffer.compare(record.previous, chainHash) === 0;
      if (record.kind === "start") ({ id } = decodeStart(record.payload));
      // A file's start record is not part of the hash chain, so the chain does not depend on file boundaries.
      chainHash = record.kind === "start" ? record.previous : chainHashAfter(record);
      yield { kind: "record", record, end: source.at, isChained };
    }
  } finally {
    // A reader may stop early, and the file must not stay open.
    await source.close();
  }
}

async function peekRecord(source: PeekableStream, id: Uint8Array): Promise<JournalRecord | undefined> {
  const header = headerAt(await source.peek(HEADER_BYTES), 0, id);
  return header === undefined ? undefined : recordAt(await source.peek(HEADER_BYTES + header.length), 0, header, id);
}

/**
 * Returns the distance to the next record, past a damaged one. If the damaged record's header is readable, it gives the
 * length; otherwise every offset is tried. Returns `undefined` when nothing follows.
 */
async function bytesToNextRecord(source: PeekableStream, id: Uint8Array): Promise<number | undefined> {
  const broken = headerAt(await source.peek(HEADER_BYTES), 0, id);
  if (broken !== undefined) {
    const length = HEADER_BYTES + broken.length;
    // Appends are synced one by one, so a record that is followed by any bytes was once intact.
    return (await source.peek(length + 1)).length > length ? length : undefined;
  }
  const rest = await source.peekAll();
  for (let at = 1; at + HEADER_BYTES <= rest.length; at += 1) {
    const header = headerAt(rest, at, id);
    if (header !== undefined && header.kind !== "start" && recordAt(rest, at, header, id) !== undefined) return at;
  }
  return undefined;
}

/** A byte stream with lookahead. */
class PeekableStream {
  readonly #chunks: AsyncIterator<Uint8Array>;
  #buffer = Buffer.alloc(0);
  #at = 0;
  #hasEnded = false;

  constructor(chunks: AsyncIterable<Uint8Array>) {
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  get at(): number {
    return this.#at;
  }

  async isAtEnd(): Promise<boolean> {
    return (await this.peek(1)).length === 0;
  }

  /** Returns the next `count` bytes, or fewer at the end of the input. */
  async peek(count: number): Promise<Buffer> {
    await this.#fill(count);
    return this.#buffer.subarray(0, count);
  }

  async peekAll(): Promise<Buffer> {
    await this.#fill(Number.POSITIVE_INFINITY);
    return this.#buffer;
  }

  async close(): Promise<void> {
    await this.#chunks.return?.();
  }

  /** `count` must not exceed what was peeked. */
  skip(count: number): void {
    this.#buffer = this.#buffer.subarray(count);
    this.#at += count;
  }

  async #fill(count: number): Promise<void> {
    if (this.#buffer.length >= count || this.#hasEnded) return;
    const parts: Uint8Array[] = [this.#buffer];
    let size = this.#buffer.length;
    while (size < count) {
      const next = await this.#chunks.next();
      this.#hasEnded = next.done === true;
      if (next.done === true) break;
      parts.push(next.value);
      size += next.value.length;
    }
    this.#buffer = Buffer.concat(parts);
  }
}
