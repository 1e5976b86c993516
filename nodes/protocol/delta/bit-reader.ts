import { DeltaError, type ReadChunk } from "../../../shared/cluster/delta-job.ts";
import { freeMemory } from "../../../shared/free-memory.ts";

/** Bits are read from 32-bit words, the last of which reaches beyond the data. */
const PADDING_BYTES = 4;

/** Reads a stream by bits, lowest first. Reads are synchronous, and throw `DeltaError` beyond what `fill` has buffered. */
export class BitReader {
  /** The offset in bits. It may be set back, but not across a `fill`. */
  position = 0;
  readonly #read: ReadChunk;
  #bytes = new Uint8Array(PADDING_BYTES);
  #view = new DataView(this.#bytes.buffer);
  #endBit = 0;
  #droppedBytes = 0;
  #hasEnded = false;

  constructor(read: ReadChunk) {
    this.#read = read;
  }

  /** The whole bytes read since the start of the stream. */
  get offset(): number {
    return this.#droppedBytes + (this.position >> 3);
  }

  get bufferedBytes(): number {
    return (this.#endBit - this.position) >> 3;
  }

  /** Whether `count` bytes are buffered, or all that the stream has. */
  isFilled(count: number): boolean {
    return this.#hasEnded || this.bufferedBytes >= count;
  }

  async fill(count: number): Promise<void> {
    while (!this.isFilled(count)) {
      const chunk = await this.#read();
      if (chunk === undefined) this.#hasEnded = true;
      else this.#append(chunk);
    }
  }

  /** Returns the next 25 bits or more, which are arbitrary beyond the end. */
  peek(): number {
    return this.#view.getInt32(this.position >> 3, true) >> (this.position & 7);
  }

  skip(bits: number): void {
    this.position += bits;
    if (this.position > this.#endBit) throw new DeltaError("the input ends too early");
  }

  /** Reads up to 24 bits. */
  take(bits: number): number {
    const value = this.peek() & ((1 << bits) - 1);
    this.skip(bits);
    return value;
  }

  /** Returns up to `count` bytes from a byte boundary, valid until the next `fill`. */
  peekBytes(count: number): Uint8Array {
    const start = this.position >> 3;
    return this.#bytes.subarray(start, start + Math.min(count, this.bufferedBytes));
  }

  takeBytes(count: number): Uint8Array {
    const bytes = this.peekBytes(count);
    this.skip(8 * count);
    return bytes;
  }

  #append(chunk: Uint8Array): void {
    const unread = this.#bytes.subarray(this.position >> 3, this.#endBit >> 3);
    const length = unread.length + chunk.length;
    if (length + PADDING_BYTES > this.#bytes.length) {
      this.#bytes = new Uint8Array(2 * length + PADDING_BYTES);
      this.#view = new DataView(this.#bytes.buffer);
    }
    this.#bytes.set(unread);
    this.#bytes.set(chunk, unread.length);
    this.#endBit = 8 * length;
    this.#droppedBytes += this.position >> 3;
    this.position &= 7;
    freeMemory(chunk.buffer);
  }
}
