/**
 * Converts the content of a Huffman-coded block to byte-aligned *tokens*, and back. A token's first byte says what it is:
 *
 *     0           the end of the block
 *     1 to 127    that many literal bytes follow
 *     128 and up  a match: its 7 low bits and the next byte are the distance less 1, a third byte is the length less 3
 */
import { DeltaError } from "../../../shared/cluster/delta-job.ts";
import type { BitReader } from "./bit-reader.ts";
import type { BitWriter } from "./bit-writer.ts";
import type { CodeLengths } from "./headers.ts";
import { decodingTable, encodingTable, readSymbol, writeSymbol } from "./huffman.ts";

const END_TOKEN = 0;
const MATCH_TOKEN = 128;
const LITERALS_MAX = MATCH_TOKEN - 1;
const END_SYMBOL = 256;
const FIRST_LENGTH_SYMBOL = 257;
/** Enough input for a run of literals and a match, so that tokens never depend on where a chunk of the input ends. */
const STEP_BYTES_MAX = 256;

/** A length or distance is coded as a symbol for its range, and extra bits. Source: RFC 1951, section 3.2.5. */
type Ranges = { readonly extraBits: Uint8Array; readonly starts: Uint16Array; readonly symbolOf: Uint8Array };
type Tables<Table> = { readonly literals: Table; readonly distances: Table };

const LENGTHS = rangesOf(256, 29, (symbol) => (symbol < 8 || symbol === 28 ? 0 : (symbol >> 2) - 1));
const DISTANCES = rangesOf(32_768, 30, (symbol) => (symbol < 4 ? 0 : (symbol >> 1) - 1));

export async function blockToTokens(input: BitReader, output: BitWriter, codes: CodeLengths): Promise<void> {
  const tables = { literals: decodingTable(codes.literals), distances: decodingTable(codes.distances) };
  while (decodeBuffered(input, output, tables) === "more") await makeRoom(input, output);
}

export async function tokensToBlock(input: BitReader, output: BitWriter, codes: CodeLengths): Promise<void> {
  const tables = { literals: encodingTable(codes.literals), distances: encodingTable(codes.distances) };
  while (encodeBuffered(input, output, tables) === "more") await makeRoom(input, output);
}

async function makeRoom(input: BitReader, output: BitWriter): Promise<void> {
  await output.flushIfFull();
  await input.fill(STEP_BYTES_MAX);
}

function decodeBuffered(input: BitReader, output: BitWriter, tables: Tables<Uint16Array>): "more" | "ended" {
  while (input.isFilled(STEP_BYTES_MAX) && !output.isFull) {
    const symbol = decodeLiterals(input, output, tables.literals);
    if (symbol < END_SYMBOL) continue;
    if (symbol === END_SYMBOL) {
      output.put(END_TOKEN, 8);
      return "ended";
    }
    const length = readValue(input, LENGTHS, symbol - FIRST_LENGTH_SYMBOL);
    const distance = readValue(input, DISTANCES, readSymbol(input, tables.distances));
    output.put(MATCH_TOKEN | (distance >> 8), 8);
    output.put((distance & 0xff) | (length << 8), 16);
  }
  return "more";
}

/** Writes one token for the next literals, if there are any. Returns the last symbol that was read. */
function decodeLiterals(input: BitReader, output: BitWriter, table: Uint16Array): number {
  let symbol = readSymbol(input, table);
  if (symbol >= END_SYMBOL) return symbol;
  const countOffset = output.length;
  output.put(0, 8);
  let count = 0;
  while (symbol < END_SYMBOL) {
    output.put(symbol, 8);
    count += 1;
    if (count === LITERALS_MAX) break;
    symbol = readSymbol(input, table);
  }
  output.setByte(countOffset, count);
  return symbol;
}

function encodeBuffered(input: BitReader, output: BitWriter, tables: Tables<Int32Array>): "more" | "ended" {
  while (input.isFilled(STEP_BYTES_MAX) && !output.isFull) {
    const token = input.take(8);
    if (token === END_TOKEN) {
      writeSymbol(output, tables.literals, END_SYMBOL);
      return "ended";
    }
    if (token < MATCH_TOKEN) {
      for (let count = 0; count < token; count += 1) writeSymbol(output, tables.literals, input.take(8));
      continue;
    }
    const distance = ((token - MATCH_TOKEN) << 8) | input.take(8);
    const length = input.take(8);
    writeSymbol(output, tables.literals, FIRST_LENGTH_SYMBOL + (LENGTHS.symbolOf[length] ?? 0));
    writeExtraBits(output, LENGTHS, length);
    writeSymbol(output, tables.distances, DISTANCES.symbolOf[distance] ?? 0);
    writeExtraBits(output, DISTANCES, distance);
  }
  return "more";
}

function readValue(input: BitReader, { starts, extraBits, symbolOf }: Ranges, symbol: number): number {
  const value = (starts[symbol] ?? 0) + input.take(extraBits[symbol] ?? 0);
  // Besides invalid symbols, this refuses the longer of the two codings of length 258, which a token cannot express.
  if (symbolOf[value] !== symbol) throw new DeltaError("a match is not coded in the standard way");
  return value;
}

function writeExtraBits(output: BitWriter, { starts, extraBits, symbolOf }: Ranges, value: number): void {
  const symbol = symbolOf[value] ?? 0;
  output.put(value - (starts[symbol] ?? 0), extraBits[symbol] ?? 0);
}

function rangesOf(values: number, symbols: number, extraBitsOf: (symbol: number) => number): Ranges {
  const extraBits = Uint8Array.from({ length: symbols }, (_, symbol) => extraBitsOf(symbol));
  const starts = new Uint16Array(symbols);
  const symbolOf = new Uint8Array(values);
  let start = 0;
  for (const [symbol, bits] of extraBits.entries()) {
    starts[symbol] = start;
    symbolOf.fill(symbol, start);
    // The greatest length has a symbol of its own, although the range before it includes that length.
    start = Math.min(start + (1 << bits), values - 1);
  }
  return { extraBits, starts, symbolOf };
}
