/**
 * A pool of read buffers. Allocating 256 KiB for every read would cost more than the read, because the pages are zeroed
 * each time and the garbage collector frees them late.
 *
 * There are also a few large buffers, with which long reads need fewer thread pool calls.
 */
import { BLOB_READ_CHUNK_BYTES } from "../../../shared/limits.ts";

/** Maximum number of buffers that are kept for reuse, which is 16 MiB. The others are left to the garbage collector. */
const SPARE_BUFFERS_MAX = 64;
export const LARGE_BUFFER_BYTES = 1024 * 1024;
/** Enough for eight readers. */
export const LARGE_BUFFERS_MAX = 16;

export class BufferPool {
  readonly #free: Buffer[] = [];
  readonly #freeLarge: Buffer[] = [];
  #largeInUse = 0;

  /** Returns a buffer with arbitrary contents. */
  acquire(): Buffer {
    return this.#free.pop() ?? Buffer.allocUnsafeSlow(BLOB_READ_CHUNK_BYTES);
  }

  /** Returns a buffer to the pool. The caller must not use it afterwards. */
  release(buffer: Buffer): void {
    if (buffer.length === LARGE_BUFFER_BYTES) {
      this.#largeInUse -= 1;
      this.#freeLarge.push(buffer);
      return;
    }
    if (this.#free.length < SPARE_BUFFERS_MAX) this.#free.push(buffer);
  }

  /** Leaves all buffers that are kept for reuse to the garbage collector. */
  dropSpares(): void {
    this.#free.length = 0;
    this.#freeLarge.length = 0;
  }

  /** Swaps `buffer` for a larger one if that is available and worthwhile. No read or write may still be using it. */
  grow(buffer: Buffer, remainingBytes: number): Buffer {
    if (buffer.length === LARGE_BUFFER_BYTES) return buffer;
    if (remainingBytes <= LARGE_BUFFER_BYTES || this.#largeInUse >= LARGE_BUFFERS_MAX) return buffer;
    this.release(buffer);
    this.#largeInUse += 1;
    return this.#freeLarge.pop() ?? Buffer.allocUnsafeSlow(LARGE_BUFFER_BYTES);
  }
}
