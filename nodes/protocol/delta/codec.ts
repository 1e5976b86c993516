/**
 * Computes and applies the delta between two gzip layers, in memory that does not grow with them. Both ends write the
 * tokens of the base to scratch space. Each segment of the new layer's tokens is compressed by zstd, with the most
 * similar pages of the base as its dictionary. One dictionary for all would not do: zstd searches only a few MiB of it.
 *
 * A delta is a sequence of frames: u8 number of pages, u24 for each page, u24 length, and that many bytes of zstd.
 * Nothing here detects a wrong result. The caller verifies the layer's digest.
 */
import { constants, zstdCompressSync, zstdDecompressSync } from "node:zlib";
import { DeltaError, type DeltaIo, type DeltaJob } from "../../../shared/cluster/delta-job.ts";
import { freeMemory } from "../../../shared/free-memory.ts";
import { BitReader } from "./bit-reader.ts";
import { SEGMENT_BYTES } from "./bit-writer.ts";
import { gzipToTokens, tokensToGzip } from "./gzip-tokens.ts";
import { PAGE_BYTES, PAGES_MAX, PageIndex } from "./page-index.ts";

const NUMBER_BYTES = 3;
/** An incompressible segment grows by far less than a page. */
const FRAME_BYTES_MAX = SEGMENT_BYTES + PAGE_BYTES;
/** Covers a dictionary and a segment. */
const WINDOW_LOG = 22;
const COMPRESSION = {
  [constants.ZSTD_c_compressionLevel]: 5,
  [constants.ZSTD_c_windowLog]: WINDOW_LOG,
  [constants.ZSTD_c_hashLog]: 21,
};
const DECOMPRESSION = { [constants.ZSTD_d_windowLogMax]: WINDOW_LOG };

/** @throws {DeltaError} or what `io` throws. */
export async function runDeltaJob(job: DeltaJob, io: DeltaIo): Promise<void> {
  await (job === "encode" ? encode(io) : decode(io));
}

async function encode(io: DeltaIo): Promise<void> {
  const index = new PageIndex();
  const baseBytes = await spoolBase(io, index);
  await gzipToTokens(io.readInput, async (segment) => {
    const pages = index.similarPages(segment);
    const dictionary = await readPages(io, pages, baseBytes);
    const compressed = withZstdErrors(() => zstdCompressSync(segment, { dictionary, params: COMPRESSION }));
    freeMemory(dictionary.buffer);
    await io.writeOutput(frameOf(pages, compressed));
  });
}

async function decode(io: DeltaIo): Promise<void> {
  const baseBytes = await spoolBase(io);
  const delta = new BitReader(io.readInput);
  let lastSegmentBytes = SEGMENT_BYTES;
  await tokensToGzip(async () => {
    await delta.fill(FRAME_BYTES_MAX);
    if (delta.bufferedBytes === 0) return undefined;
    // Tiny segments would each cost a whole dictionary.
    if (lastSegmentBytes < SEGMENT_BYTES) throw new DeltaError("a short segment is not the last");
    const { pages, compressed } = readFrame(delta);
    const dictionary = await readPages(io, pages, baseBytes);
    // With a larger chunk than the result, zlib returns a buffer of its own, which can be freed.
    const options = { dictionary, params: DECOMPRESSION, maxOutputLength: SEGMENT_BYTES, chunkSize: FRAME_BYTES_MAX };
    const segment = withZstdErrors(() => zstdDecompressSync(compressed, options));
    freeMemory(dictionary.buffer);
    lastSegmentBytes = segment.length;
    return segment;
  }, io.writeOutput);
}

/** Returns the size of the base's tokens. */
async function spoolBase(io: DeltaIo, index?: PageIndex): Promise<number> {
  let size = 0;
  await gzipToTokens(io.readBase, async (segment) => {
    index?.add(segment, size);
    size += segment.length;
    await io.writeScratch(segment);
  });
  return size;
}

async function readPages(io: DeltaIo, pages: readonly number[], baseBytes: number): Promise<Uint8Array> {
  const starts = pages.map((page) => page * PAGE_BYTES);
  if (starts.some((start) => start >= baseBytes)) throw new DeltaError("a frame names a page beyond the base");
  return await io.readScratch(starts.map((start) => ({ start, end: Math.min(start + PAGE_BYTES, baseBytes) })));
}

function frameOf(pages: readonly number[], compressed: Uint8Array): Uint8Array {
  const numbers = [...pages, compressed.length];
  const header = Buffer.alloc(1 + NUMBER_BYTES * numbers.length);
  let offset = header.writeUInt8(pages.length);
  for (const number of numbers) offset = header.writeUIntLE(number, offset, NUMBER_BYTES);
  return Buffer.concat([header, compressed]);
}

function readFrame(delta: BitReader): { readonly pages: readonly number[]; readonly compressed: Uint8Array } {
  const pageCount = delta.take(8);
  if (pageCount > PAGES_MAX) throw new DeltaError("a frame names too many pages");
  const pages = Array.from({ length: pageCount }, () => delta.take(8 * NUMBER_BYTES));
  return { pages, compressed: delta.takeBytes(delta.take(8 * NUMBER_BYTES)) };
}

function withZstdErrors<Result>(call: () => Result): Result {
  try {
    return call();
  } catch (cause) {
    throw new DeltaError("zstd refuses a segment", { cause });
  }
}
