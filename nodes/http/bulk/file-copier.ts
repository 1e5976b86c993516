/**
 * Copies spans of files to sockets where `sendfile` cannot, as under TLS. It runs on the thread that owns the socket.
 *
 * The bytes come from the block cache, or else from the thread pool, a slot's worth at a time. This thread reads no file
 * itself: even with `RWF_NOWAIT`, a read starts read-ahead, which blocks while the queue of a hanging disk is full.
 *
 * When its socket is full, a download keeps the bytes that are being written, and returns the slot and the other buffers.
 * Reading those again costs less than holding them for thousands of slow clients.
 */
import { readv } from "node:fs";
import type { Writable } from "node:stream";
import { promisify } from "node:util";
import { freeMemory } from "../../../shared/free-memory.ts";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import { asError } from "../../../shared/oci/errors.ts";
import { unlessAborted } from "../../cluster/runtime/deadline.ts";
import type { CopyResult, CopySource } from "../../ports/sendable.ts";
import { BLOCK_BYTES, type BlockCache, type Lease } from "./block-cache.ts";
import { SLOT_BYTES, type SlotQueue } from "./slot-queue.ts";

/** The usual write. A TLS socket keeps a buffer of the size of its longest write until it closes. */
export const WRITE_BYTES = 64 * 1024;
/** Takes about a fifth less CPU time for each byte. A socket gets such writes once it has taken as much without a pause. */
export const LONG_WRITE_BYTES = BLOCK_BYTES;
/** These two are for all TLS threads together. */
export const LONG_WRITE_SOCKETS_MAX = 64;
const SPARE_BYTES_MAX = 12 * SLOT_BYTES;
/** With more downloads on a thread, long writes would add a tenth to the peak memory of the rollout. */
export const LONG_WRITE_COPIES_MAX = 128;

const readInto = promisify(readv);

export type CopyRequest = CopySource & {
  readonly span: ByteSpan;
  readonly account?: string | undefined;
  /** The lowest of an account goes first. */
  readonly rank: number;
  readonly idleMs: number;
};

/** `pending` is the last write, if the socket was too full to take it. */
type Written = {
  readonly bytes: number;
  readonly pending?: { readonly bytes: number; readonly succeeded: Promise<boolean> };
};

export class FileCopier {
  readonly #queue: SlotQueue;
  readonly #blocks: BlockCache | undefined;
  readonly #share: number;
  /** By their size. */
  readonly #spare = new Map<number, ArrayBuffer[]>();
  readonly #withLongWrites = new Set<Writable>();
  #copies = 0;

  /** `threads` share the limits. No thread needs more than half of them. */
  constructor(queue: SlotQueue, blocks?: BlockCache, threads = 1) {
    this.#queue = queue;
    this.#blocks = blocks;
    this.#share = 1 / Math.max(2, threads);
  }

  dropSpareBuffers(): void {
    for (const spare of this.#spare.values()) for (const memory of spare.splice(0)) freeMemory(memory);
  }

  /**
   * Nothing else may write to `socket` meanwhile. `closed` must abort when the socket closes. `interrupt` ends the copy
   * between two writes. Never rejects.
   */
  async copy(
    request: CopyRequest,
    socket: Writable,
    closed: AbortSignal,
    interrupt?: AbortSignal,
  ): Promise<CopyResult> {
    const { span, account, rank, idleMs } = request;
    let at = span.start;
    let readBytesMax = SLOT_BYTES;
    let queuedMs = 0;
    this.#copies += 1;
    try {
      while (at < span.end && socket.writable) {
        if (interrupt?.aborted === true) break;
        const slot = await this.#queue.acquire(rank, closed, account);
        queuedMs += slot.queuedMs;
        const chunk = { start: at, end: Math.min(span.end, at + slot.bytes) };
        const { bytes, pending } = await this.#copyChunk(request, chunk, socket, readBytesMax).finally(slot.release);
        if (pending !== undefined) {
          // TLS shows no progress within a write, so a long one gets the time of as many usual ones.
          using _ = setTimeout(() => socket.destroy(), idleMs * Math.ceil(pending.bytes / WRITE_BYTES));
          if (!(await unlessAborted(pending.succeeded, closed))) break;
        }
        at += bytes;
        if (bytes >= LONG_WRITE_BYTES) this.#allowLongWrites(socket);
        // The pool reads about as much as the socket takes at a time, so that little is read twice.
        readBytesMax = pending === undefined ? Math.min(SLOT_BYTES, 2 * readBytesMax) : Math.max(WRITE_BYTES, bytes);
      }
    } catch (cause) {
      const { code, message }: NodeJS.ErrnoException = asError(cause);
      if (!closed.aborted) return { sentBytes: at - span.start, failure: { code, message } };
    } finally {
      this.#copies -= 1;
    }
    return { sentBytes: at - span.start, queuedMs };
  }

  async #copyChunk(
    { file, hotVersion }: CopySource,
    { start, end }: ByteSpan,
    socket: Writable,
    readBytesMax: number,
  ): Promise<Written> {
    const writeBytes = this.#withLongWrites.has(socket) ? LONG_WRITE_BYTES : WRITE_BYTES;
    if (hotVersion !== undefined && this.#blocks !== undefined) {
      const blocks = this.#blocks;
      await blocks.load(hotVersion, start, async (block, at) => (await readInto(file, [block], at)).bytesRead);
      const cached = await writeUntilFull(socket, (sentBytes) => {
        const at = start + sentBytes;
        const block = at === end ? undefined : blocks.lease(hotVersion, at);
        return block && { ...block, bytes: block.bytes.subarray(0, Math.min(writeBytes, end - at)) };
      });
      if (cached.bytes > 0) return cached;
    }

    const leases = await this.#read(file, { start, end: Math.min(end, start + readBytesMax) }, writeBytes);
    const written = await writeUntilFull(socket, () => leases.shift());
    for (const unwritten of leases) unwritten.release();
    return written;
  }

  #allowLongWrites(socket: Writable): void {
    const sockets = this.#withLongWrites;
    const hasRoom = sockets.size < LONG_WRITE_SOCKETS_MAX * this.#share && this.#copies <= LONG_WRITE_COPIES_MAX;
    if (!hasRoom || sockets.has(socket) || socket.destroyed) return;
    sockets.add(socket);
    socket.once("close", () => sockets.delete(socket));
  }

  async #read(file: number, { start, end }: ByteSpan, writeBytes: number): Promise<Lease[]> {
    const leases: Lease[] = [];
    for (let at = start; at < end; at += writeBytes) leases.push(this.#leaseBuffer(Math.min(writeBytes, end - at)));
    const buffers = leases.map(({ bytes }) => bytes);
    const { bytesRead } = await readInto(file, buffers, start);
    if (bytesRead === 0) throw new Error(`the file ends at ${start}, before what was asked for`);
    // After a short read, the rest of the buffers holds bytes of other downloads.
    const filled = leases.slice(0, Math.ceil(bytesRead / writeBytes));
    return filled.map(({ bytes, release }, at) => ({
      bytes: bytes.subarray(0, bytesRead - at * writeBytes),
      release,
    }));
  }

  #leaseBuffer(length: number): Lease {
    const size = length > WRITE_BYTES ? LONG_WRITE_BYTES : WRITE_BYTES;
    const spare = this.#spare.getOrInsert(size, []);
    const memory = spare.pop() ?? new ArrayBuffer(size);
    const release = (): void => {
      if (spare.length * size < SPARE_BYTES_MAX * this.#share) spare.push(memory);
      else freeMemory(memory);
    };
    return { bytes: new Uint8Array(memory, 0, length), release };
  }
}

/** Writes what `next` returns, until that is nothing or the socket is full. `next` gets the bytes sent so far. */
async function writeUntilFull(socket: Writable, next: (sentBytes: number) => Lease | undefined): Promise<Written> {
  const result = Promise.withResolvers<Written>();
  const lastWrite = Promise.withResolvers<boolean>();
  let bytes = 0;
  let lastBytes = 0;
  let isOver = false;
  const finish = (written: Written): void => {
    isOver = true;
    result.resolve(written);
  };
  const writeNext = (): void => {
    const lease = next(bytes);
    if (lease === undefined) return finish({ bytes });
    lastBytes = lease.bytes.length;
    bytes += lastBytes;
    socket.write(lease.bytes, (error) => {
      lease.release();
      if (error instanceof Error || socket.destroyed) lastWrite.resolve(false);
      else if (isOver) lastWrite.resolve(true);
      else writeNext();
    });
  };
  // A write that the kernel takes at once completes within an iteration. One that takes longer waits for the client.
  const watch = (earlierBytes: number): void => {
    if (isOver) return;
    if (bytes === earlierBytes) finish({ bytes, pending: { bytes: lastBytes, succeeded: lastWrite.promise } });
    else setImmediate(watch, bytes);
  };
  writeNext();
  setImmediate(watch, 0);
  return await result.promise;
}
