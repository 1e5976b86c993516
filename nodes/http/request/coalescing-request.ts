/**
 * Joins short body chunks. Node allocates a buffer for every chunk, at about 400 bytes of overhead, and applies
 * backpressure only by payload bytes. One-byte chunks would fill 25 MiB per connection, or cost an upload a write
 * buffer and a thread wake-up per byte. Each chunk still costs CPU time, so `onTinyChunk` reports floods.
 */
import { IncomingMessage } from "node:http";
import type { Socket } from "node:net";

import { ByteWriter } from "../../../shared/encoding/bytes.ts";

/** Shorter chunks are passed to the stream's reader only at the end of the event loop iteration. */
const CHUNK_BYTES_MIN = 128;
/** While the reader is behind, chunks are joined up to this size. */
const JOINED_BYTES_MAX = 4 * 1024;
/** Token bucket: a body earns one chunk for each `CHUNK_BYTES_MIN` bytes, and can save up this many. */
const TINY_CHUNKS_BURST = 16;

export class CoalescingRequest extends IncomingMessage {
  /** Called for each chunk that exceeds the token bucket. */
  onTinyChunk: ((socket: Socket) => void) | undefined;
  #chunksLeft = TINY_CHUNKS_BURST;
  /** Joined bytes that are not yet in the stream's buffer. */
  #joined: ByteWriter | undefined;
  #isFlushScheduled = false;

  override push(chunk: Uint8Array | null): boolean {
    if (chunk !== null) this.#chargeBucket(chunk);
    const bytesMax = this.readableLength > 0 ? JOINED_BYTES_MAX : CHUNK_BYTES_MIN;
    if (chunk !== null && (this.#joined?.length ?? 0) + chunk.length < bytesMax) {
      this.#joined ??= new ByteWriter();
      this.#joined.append(chunk);
      if (!this.#isFlushScheduled) setImmediate(() => this.#flushIfIdle());
      this.#isFlushScheduled = true;
      return true;
    }
    this.#flush();
    return super.push(chunk);
  }

  override read(size?: number): unknown {
    // Streams call `read(0)` internally to refill their buffer.
    if (size !== 0) this.#flush();
    return super.read(size);
  }

  #chargeBucket({ length }: Uint8Array): void {
    this.#chunksLeft = Math.min(TINY_CHUNKS_BURST, this.#chunksLeft + length / CHUNK_BYTES_MIN);
    if (this.#chunksLeft >= 1) this.#chunksLeft -= 1;
    else this.onTinyChunk?.(this.socket);
  }

  /** Flushes to an idle reader, since the client may be awaiting a response. A busy reader flushes in `read`. */
  #flushIfIdle(): void {
    this.#isFlushScheduled = false;
    if (this.readableLength === 0) this.#flush();
  }

  #flush(): void {
    const joined = this.#joined;
    this.#joined = undefined;
    if (joined !== undefined) super.push(joined.finish());
  }
}
