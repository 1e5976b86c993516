/**
 * A pool of read buffers. Allocating 256 KiB for every read would cost more than the read, because the pages are zeroed
 * each time and the garbage collector frees them late.
 *
 * A stalled client holds its buffers until it times out, and there may be thousands of such clients. So all buffers in
 * use share a memory budget, and new buffers shrink as it fills: a few readers get the fastest size, many get smaller
 * ones, and no reader waits for a buffer.
 *
 * Outside that budget there are a few large buffers, with which long reads need fewer thread pool calls.
 */
import { BLOB_READ_CHUNK_BYTES, READ_BUFFER_BYTES_MIN, READ_BUFFERS_BYTES_MAX } from "../../../shared/limits.ts";

/** Maximum number of buffers that are kept for reuse, which is 16 MiB. The others are left to the garbage collector. */
const SPARE_BUFFERS_MAX = 64;
/** Maximum share of the remaining budget that a new buffer takes. */
const BUDGET_FRACTION_MAX = 1 / 16;
export const LARGE_BUFFER_BYTES = 1024 * 1024;
/** Enough for eight readers. */
export const LARGE_BUFFERS_MAX = 16;

export class BufferPool {
  readonly #free: Buffer[] = [];
  readonly #freeLarge: Buffer[] = [];
  #bytesInUse = 0;
  #largeInUse = 0;

  /** Returns a buffer with arbitrary contents, from `READ_BUFFER_BYTES_MIN` to `BLOB_READ_CHUNK_BYTES` long. */
  acquire(): Buffer {
    const size = this.#nextSize();
    this.#bytesInUse += size;
    const spare = size === BLOB_READ_CHUNK_BYTES ? this.#free.pop() : undefined;
    return spare ?? Buffer.allocUnsafeSlow(size);
  }

  /** Returns a buffer to the pool. The caller must not use it afterwards. */
  release(buffer: Buffer): void {
    if (buffer.length === LARGE_BUFFER_BYTES) {
      this.#largeInUse -= 1;
      this.#freeLarge.push(buffer);
      return;
    }
    this.#bytesInUse -= buffer.length;
    const isFullSize = buffer.length === BLOB_READ_CHUNK_BYTES;
    if (isFullSize && this.#free.length < SPARE_BUFFERS_MAX) this.#free.push(buffer);
  }

  /** Leaves all buffers that are kept for reuse to the garbage collector. */
  dropSpares(): void {
    this.#free.length = 0;
    this.#freeLarge.length = 0;
  }

  /** Swaps `buffer` for a larger one if that is available and worthwhile. No read or write may still be using it. */
  grow(buffer: Buffer, remainingBytes = 0): Buffer {
    if (buffer.length === LARGE_BUFFER_BYTES) return buffer;
    if (remainingBytes > LARGE_BUFFER_BYTES && this.#largeInUse < LARGE_BUFFERS_MAX) {
      this.release(buffer);
      this.#largeInUse += 1;
      return this.#freeLarge.pop() ?? Buffer.allocUnsafeSlow(LARGE_BUFFER_BYTES);
    }
    if (buffer.length === BLOB_READ_CHUNK_BYTES || this.#nextSize() <= buffer.length) return buffer;
    this.release(buffer);
    return this.acquire();
  }

  #nextSize(): number {
    const allowedBytes = Math.max(0, READ_BUFFERS_BYTES_MAX - this.#bytesInUse) * BUDGET_FRACTION_MAX;
    if (allowedBytes >= BLOB_READ_CHUNK_BYTES) return BLOB_READ_CHUNK_BYTES;
    return Math.max(READ_BUFFER_BYTES_MIN, 2 ** Math.floor(Math.log2(Math.max(1, allowedBytes))));
  }
}
