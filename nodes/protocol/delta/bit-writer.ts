import type { WriteChunk } from "../../../shared/cluster/delta-job.ts";

export const SEGMENT_BYTES = 1024 * 1024;
/** More than is ever written between two checks of `isFull`: a stored block with its header. */
const OVERFLOW_BYTES = 128 * 1024;

/** Writes a stream by bits, lowest first, and passes it on in *segments*. All but the last have `SEGMENT_BYTES`. */
export class BitWriter {
  readonly #write: WriteChunk;
  readonly #bytes = new Uint8Array(SEGMENT_BYTES + OVERFLOW_BYTES);
  readonly #view = new DataView(this.#bytes.buffer);
  #flushedBytes = 0;
  #length = 0;
  #pending = 0;
  #pendingBits = 0;

  constructor(write: WriteChunk) {
    this.#write = write;
  }

  get isFull(): boolean {
    return this.#length >= SEGMENT_BYTES;
  }

  /** The bits written since the last byte boundary. */
  get bitOffset(): number {
    return this.#pendingBits;
  }

  /** The whole bytes written since the start of the stream. */
  get offset(): number {
    return this.#flushedBytes + this.#length;
  }

  /** The bytes written since the last segment. */
  get length(): number {
    return this.#length;
  }

  /** Writes up to 24 bits. */
  put(value: number, bits: number): void {
    const word = this.#pending | (value << this.#pendingBits);
    const wordBits = this.#pendingBits + bits;
    const wholeBytes = wordBits >> 3;
    this.#view.setInt32(this.#length, word, true);
    this.#length += wholeBytes;
    this.#pending = word >> (8 * wholeBytes);
    this.#pendingBits = wordBits & 7;
  }

  /** Writes at a byte boundary. */
  putBytes(bytes: Uint8Array): void {
    this.#bytes.set(bytes, this.#length);
    this.#length += bytes.length;
  }

  /** Overwrites the byte that was written when `length` was `offset`. */
  setByte(offset: number, value: number): void {
    this.#bytes[offset] = value;
  }

  async flushIfFull(): Promise<void> {
    if (!this.isFull) return;
    await this.#write(this.#bytes.subarray(0, SEGMENT_BYTES));
    this.#bytes.copyWithin(0, SEGMENT_BYTES, this.#length);
    this.#length -= SEGMENT_BYTES;
    this.#flushedBytes += SEGMENT_BYTES;
  }

  async end(): Promise<void> {
    await this.flushIfFull();
    if (this.#length > 0) await this.#write(this.#bytes.subarray(0, this.#length));
  }
}
