/**
 * A reference-counted open file with any number of readers. Clients read an incoming blob at their own pace, and can
 * finish even if it is committed or discarded meanwhile.
 *
 * Reads use pooled buffers and one buffer of read-ahead, so that the disk works while the consumer does. Measured at
 * twice the throughput of `createReadStream`, with half its CPU time.
 */

import { read } from "node:fs";
import type { FileHandle } from "node:fs/promises";
import { invariant } from "../../../shared/invariant.ts";
import { BLOB_READ_CHUNK_BYTES, SMALL_BLOB_BYTES_MAX } from "../../../shared/limits.ts";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import type { CopySource, CopyTarget, OpenFile, SendTarget } from "../../ports/sendable.ts";
import { classifyDiskError } from "../files/disk-failure.ts";
import type { FileSender } from "../sendfile/file-sender.ts";
import { ThreadError } from "../system/system-error.ts";
import type { BufferPool } from "./buffer-pool.ts";

/** Bytes of a file that is still being received. */
export type Incoming = {
  /** Copies the bytes from offset `at` that are still in memory, as many as fit. @returns the number copied. */
  readonly copyRecent: (target: Buffer, at: number) => number;
  /** Resolves when the first `end` bytes are in the file. */
  readonly waitUntilWritten: (end: number) => Promise<void>;
};

export class SharedFile {
  readonly handle: FileHandle;
  /** Set by the owner at the second reader of a complete file. Most layers have none soon. */
  hotVersion: CopySource["hotVersion"];
  readonly #pool: BufferPool;
  readonly #sender: FileSender;
  readonly #onClose: (() => void) | undefined;
  #references = 1;

  /** The caller, which has opened `handle`, holds the first reference. */
  constructor(handle: FileHandle, pool: BufferPool, sender: FileSender, onClose?: () => void) {
    this.handle = handle;
    this.#pool = pool;
    this.#sender = sender;
    this.#onClose = onClose;
  }

  /** Takes another reference, which `close` drops. */
  retain(): OpenFile {
    invariant(this.#references > 0, "only an open file is retained");
    this.#references += 1;
    return this.reference;
  }

  /** A view for the holder of a reference, whose `close` drops that reference. */
  get reference(): OpenFile {
    return {
      read: (span) => this.read(span),
      sendTo: (span, target) => this.sendTo(span, target),
      close: async () => await this.release(),
    };
  }

  /** Drops one reference, and closes the file after the last. */
  async release(): Promise<void> {
    invariant(this.#references > 0, "a file is let go once by each of its users");
    this.#references -= 1;
    if (this.#references > 0) return;
    this.#onClose?.();
    await this.handle.close();
  }

  /**
   * Yields the bytes of `span`, in chunks that are valid until the next is requested. With `incoming`, bytes that are
   * still in memory come from there.
   * @throws when the file ends before the span.
   */
  async *read({ start, end }: ByteSpan, incoming?: Incoming): AsyncGenerator<Uint8Array, void> {
    if (this.#references === 0) throw new Error("the file is closed");
    if (end - start <= SMALL_BLOB_BYTES_MAX) return yield* this.#readSmall({ start, end }, incoming);
    this.#references += 1;
    let buffer = this.#pool.acquire();
    let spare = this.#pool.acquire();
    let readAhead = this.#fill(buffer, { start, end }, incoming);
    try {
      for (let at = start; at < end;) {
        const chunk = await readAhead;
        at += chunk.length;
        // Swap buffers: `spare` now holds the current chunk, and the consumed buffer receives the read-ahead.
        [buffer, spare] = [this.#pool.grow(spare, end - at), buffer];
        readAhead = this.#fill(buffer, { start: at, end }, incoming);
        // A failed read-ahead throws when it is awaited; until then it must not be an unhandled rejection.
        readAhead.catch(() => undefined);
        // Split the chunk: a TLS socket retains memory for its largest write, and the write timeout is per chunk.
        for (let from = 0; from < chunk.length; from += BLOB_READ_CHUNK_BYTES) {
          yield chunk.subarray(from, from + BLOB_READ_CHUNK_BYTES);
        }
      }
    } finally {
      // The pending read-ahead must finish before its buffer returns to the pool.
      await Promise.allSettled([readAhead]);
      this.#pool.release(buffer);
      this.#pool.release(spare);
      await this.release();
    }
  }

  /** Takes no pooled buffers, because thousands of downloads may be reading their first bytes at once. */
  async *#readSmall({ start, end }: ByteSpan, incoming: Incoming | undefined): AsyncGenerator<Uint8Array, void> {
    const buffer = Buffer.allocUnsafeSlow(end - start);
    this.#references += 1;
    try {
      for (let at = start; at < end;) {
        const chunk = await this.#fill(buffer, { start: at, end }, incoming);
        at += chunk.length;
        yield chunk;
      }
    } finally {
      await this.release();
    }
  }

  /** See `Sendable.sendTo`. Holds a reference to the file until sendfile has finished. */
  sendTo(span: ByteSpan, target: SendTarget | CopyTarget): Promise<boolean | undefined> | undefined {
    if (this.#references === 0) throw new Error("the file is closed");
    const sending = "copy" in target ? this.#copyTo(span, target) : this.#sendByKernel(span, target);
    return sending === undefined ? undefined : this.#keepOpenDuring(sending);
  }

  #sendByKernel(span: ByteSpan, target: SendTarget): Promise<boolean | undefined> | undefined {
    return this.#sender.send(this.handle.fd, span, target)?.then(async (outcome) => {
      if (typeof outcome !== "object") return outcome;
      invariant(target.interrupt !== undefined, "only a send that can go on is interrupted");
      return await this.#copyTo(outcome.rest, target.interrupt);
    });
  }

  async #copyTo(span: ByteSpan, target: CopyTarget): Promise<boolean> {
    const { sentBytes, failure } = await target.copy({ file: this.handle.fd, hotVersion: this.hotVersion }, span);
    if (failure !== undefined) {
      throw classifyDiskError("sending a blob", new ThreadError(failure.code, failure.message));
    }
    return sentBytes === span.end - span.start;
  }

  async #keepOpenDuring<Result>(work: Promise<Result>): Promise<Result> {
    this.#references += 1;
    try {
      return await work;
    } finally {
      await this.release();
    }
  }

  /** Reads as much of the span as fits into `buffer`, or less if it comes from memory. */
  async #fill(buffer: Buffer, { start, end }: ByteSpan, incoming: Incoming | undefined): Promise<Buffer> {
    const target = buffer.subarray(0, Math.min(buffer.length, end - start));
    const copied = target.length === 0 ? 0 : (incoming?.copyRecent(target, start) ?? 0);
    if (copied > 0) return target.subarray(0, copied);
    await incoming?.waitUntilWritten(start + target.length);
    for (let done = 0; done < target.length;) {
      const bytesRead = await readInto(this.handle.fd, target, done, start + done);
      if (bytesRead === 0) throw new Error(`the file ends at ${start + done}, before what was asked for`);
      done += bytesRead;
    }
    return target;
  }
}

/** Uses the callback API: this runs 4,000 times per GiB, and `FileHandle.read` allocates several objects per call. */
async function readInto(fd: number, target: Buffer, offset: number, position: number): Promise<number> {
  const { promise, resolve, reject } = Promise.withResolvers<number>();
  read(fd, target, offset, target.length - offset, position, (error, bytesRead) => {
    if (error === null) resolve(bytesRead);
    else reject(classifyDiskError("reading a blob", error));
  });
  return await promise;
}
