/**
 * Undoes only the Huffman coding of a gzip file, and redoes it bit for bit. A small change of the content changes all
 * later bytes of the file, but only nearby tokens. Decompressing fully would lose the digest, because no two versions
 * of a compressor choose the same matches. Source of the idea: Puffin, of ChromeOS.
 *
 * The token stream is a sequence of records:
 *
 *     0, u16 length, bytes      a member's header or trailer, or what follows the last member
 *     1, blocks, padding byte   a deflate stream. A block is its header's bits, padded, and its stored bytes or tokens.
 */
import { DeltaError, type ReadChunk, type WriteChunk } from "../../../shared/cluster/delta-job.ts";
import { BitReader } from "./bit-reader.ts";
import { BitWriter } from "./bit-writer.ts";
import { BlockLimit } from "./block-limit.ts";
import { blockToTokens, tokensToBlock } from "./block-tokens.ts";
import { type BlockHeader, gzipHeaderLength, paddingBits, readBlockHeader } from "./headers.ts";

const RECORD = { raw: 0, deflate: 1 };
const RAW_BYTES_MAX = 0xff_ff;
const GZIP_TRAILER_BYTES = 8;
/** Enough input for any header, and for a raw record or stored block. */
const LOOKAHEAD_BYTES = RAW_BYTES_MAX + 8;

/** @throws {DeltaError} */
export async function gzipToTokens(read: ReadChunk, write: WriteChunk): Promise<void> {
  const input = new BitReader(read);
  const output = new BitWriter(write);
  const limit = new BlockLimit();
  const copyRaw = (length: number): void => {
    limit.count(input.offset);
    writeRaw(output, input.takeBytes(length));
  };
  const nextHeaderLength = async (): Promise<number | undefined> => {
    await makeRoom(input, output);
    return gzipHeaderLength(input.peekBytes(RAW_BYTES_MAX));
  };

  let headerLength = await nextHeaderLength();
  if (headerLength === undefined) throw new DeltaError("the layer is not gzip");
  while (headerLength !== undefined) {
    copyRaw(headerLength);
    await deflateToTokens(input, output, limit);
    copyRaw(GZIP_TRAILER_BYTES);
    headerLength = await nextHeaderLength();
  }
  while (input.bufferedBytes > 0) {
    copyRaw(Math.min(input.bufferedBytes, RAW_BYTES_MAX));
    await makeRoom(input, output);
  }
  await output.end();
}

/** @throws {DeltaError} */
export async function tokensToGzip(read: ReadChunk, write: WriteChunk): Promise<void> {
  const input = new BitReader(read);
  const output = new BitWriter(write);
  const limit = new BlockLimit();
  await makeRoom(input, output);
  while (input.bufferedBytes > 0) {
    const record = input.take(8);
    if (record === RECORD.raw) {
      limit.count(output.offset);
      output.putBytes(readRaw(input));
    } else if (record === RECORD.deflate) {
      await tokensToDeflate(input, output, limit);
    } else {
      throw new DeltaError("a record has an unknown type");
    }
    await makeRoom(input, output);
  }
  await output.end();
}

async function deflateToTokens(input: BitReader, output: BitWriter, limit: BlockLimit): Promise<void> {
  output.put(RECORD.deflate, 8);
  await makeRoom(input, output);
  let header: BlockHeader;
  do {
    limit.count(input.offset);
    header = copyBlockHeader(input, output, input.position);
    output.put(0, paddingBits(output.bitOffset));
    if ("storedBytes" in header) output.putBytes(input.takeBytes(header.storedBytes));
    else await blockToTokens(input, output, header);
    await makeRoom(input, output);
  } while (!header.isLast);
  output.put(input.take(paddingBits(input.position)), 8);
}

async function tokensToDeflate(input: BitReader, output: BitWriter, limit: BlockLimit): Promise<void> {
  await makeRoom(input, output);
  let header: BlockHeader;
  do {
    limit.count(output.offset);
    header = copyBlockHeader(input, output, output.bitOffset);
    input.skip(paddingBits(input.position));
    if ("storedBytes" in header) output.putBytes(input.takeBytes(header.storedBytes));
    else await tokensToBlock(input, output, header);
    await makeRoom(input, output);
  } while (!header.isLast);
  const bits = paddingBits(output.bitOffset);
  output.put(input.take(bits), bits);
  input.skip(8 - bits);
}

function copyBlockHeader(input: BitReader, output: BitWriter, gzipBitOffset: number): BlockHeader {
  const start = input.position;
  const header = readBlockHeader(input, gzipBitOffset);
  const end = input.position;
  input.position = start;
  while (input.position < end) {
    const bits = Math.min(16, end - input.position);
    output.put(input.take(bits), bits);
  }
  return header;
}

function writeRaw(output: BitWriter, bytes: Uint8Array): void {
  output.put(RECORD.raw, 8);
  output.put(bytes.length, 16);
  output.putBytes(bytes);
}

/** Refuses an empty record, so that all tokens produce output, and the limit on the output bounds the work. */
function readRaw(input: BitReader): Uint8Array {
  const length = input.take(16);
  if (length === 0) throw new DeltaError("a record is empty");
  return input.takeBytes(length);
}

async function makeRoom(input: BitReader, output: BitWriter): Promise<void> {
  await output.flushIfFull();
  await input.fill(LOOKAHEAD_BYTES);
}
