/** Deflate's canonical Huffman codes, given by the length of each symbol's code. Source: RFC 1951, section 3.2.2. */
import { DeltaError } from "../../../shared/cluster/delta-job.ts";
import type { BitReader } from "./bit-reader.ts";
import type { BitWriter } from "./bit-writer.ts";

const CODE_BITS_MAX = 15;
/** A table entry has a code's length in its low bits, and the code or its symbol above. 0 means that there is none. */
const LENGTH_BITS = 4;
const LENGTH_MASK = (1 << LENGTH_BITS) - 1;

/** Returns a table of codes, indexed by symbol. */
export function encodingTable(lengths: Uint8Array): Int32Array {
  const table = new Int32Array(lengths.length);
  let code = 0;
  for (let bits = 1; bits <= CODE_BITS_MAX; bits += 1) {
    for (let symbol = lengths.indexOf(bits); symbol >= 0; symbol = lengths.indexOf(bits, symbol + 1)) {
      table[symbol] = (reverseBits(code, bits) << LENGTH_BITS) | bits;
      code += 1;
    }
    if (code > 1 << bits) throw new DeltaError("a Huffman code is over-subscribed");
    code *= 2;
  }
  return table;
}

/** Returns a table of symbols, indexed by the next bits of the input. */
export function decodingTable(lengths: Uint8Array): Uint16Array {
  const table = new Uint16Array(1 << Math.max(...lengths));
  for (const [symbol, entry] of encodingTable(lengths).entries()) {
    if (entry === 0) continue;
    const bits = entry & LENGTH_MASK;
    for (let index = entry >> LENGTH_BITS; index < table.length; index += 1 << bits) {
      table[index] = (symbol << LENGTH_BITS) | bits;
    }
  }
  return table;
}

export function readSymbol(input: BitReader, table: Uint16Array): number {
  const entry = table[input.peek() & (table.length - 1)] ?? 0;
  if (entry === 0) throw new DeltaError("a Huffman code has no symbol");
  input.skip(entry & LENGTH_MASK);
  return entry >> LENGTH_BITS;
}

export function writeSymbol(output: BitWriter, table: Int32Array, symbol: number): void {
  const entry = table[symbol] ?? 0;
  if (entry === 0) throw new DeltaError("a symbol has no Huffman code");
  output.put(entry >> LENGTH_BITS, entry & LENGTH_MASK);
}

function reverseBits(value: number, bits: number): number {
  let reversed = 0;
  for (let bit = 0; bit < bits; bit += 1) reversed = (reversed << 1) | ((value >> bit) & 1);
  return reversed;
}
