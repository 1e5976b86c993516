/**
 * A blob that is still being fetched, as its readers see it.
 *
 * The bytes grow in one staging file, and every reader reads that file at its own pace. The transfer only tells readers
 * that there is more. So a slow reader delays no other and takes no memory, and a late one reads what arrived earlier.
 * The alternative, dividing the incoming stream among the readers, needs a queue for each, and either the slowest sets
 * the pace or the queues have no limit.
 *
 * No reader gets the blob's last chunk before the whole blob is verified. So a download of a wrong copy always ends in a
 * thrown error, which becomes a broken response, never in a complete one. A span that stops earlier ends when its bytes
 * have arrived, and its client verifies it with the rest: a part of a large layer cannot wait hours for the digest. A
 * reader that has been given nothing yet doesn't notice that a wrong copy was dropped, and
 * continues with the next. Readers don't wait for the fsync or the bucket upload: only this node's copy depends on
 * those. Clients that are still reading then keep the verified file open, and finish from it whatever the commit does.
 */

import { invariant } from "../../../shared/invariant.ts";
import { BLOB_READ_CHUNK_BYTES, SMALL_BLOB_BYTES_MAX } from "../../../shared/limits.ts";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import { retryableError } from "../../../shared/oci/errors.ts";
import type { StoredBlob } from "../../ports/blob-store.ts";
import type { OpenFile, Sendfile } from "../../ports/sendable.ts";
import type { Staging } from "../../ports/staging.ts";
import { BUFFERED_PREFIX_BYTES, readStored } from "../../storage/blobs/sendfile.ts";
import type { ArrivingBlob } from "./single/target.ts";
import { restartedError } from "./unavailable.ts";

/** Bytes at the blob's end that a reader whose span reaches that end gets only when the blob is verified. */
const HELD_BACK_BYTES = BLOB_READ_CHUNK_BYTES;

type State =
  | { readonly kind: "growing" }
  /** The digest matches, and the bytes are being committed. The staging file may be closed at any moment. */
  | { readonly kind: "verified" }
  | { readonly kind: "durable" }
  | { readonly kind: "failed"; readonly error: unknown };

export type GrowingBlobDeps = {
  /** Opens the blob once it is durable. */
  readonly openStored: (span: ByteSpan) => Promise<StoredBlob | undefined>;
  /** Called when the staged bytes can't be read, and returns the error for the reader. */
  readonly toReaderError: (cause: unknown) => unknown;
};

export class GrowingBlob implements ArrivingBlob {
  readonly #staging: Staging;
  readonly #deps: GrowingBlobDeps;
  readonly #waiting = new Set<() => void>();
  #state: State = { kind: "growing" };
  #size: number;
  /** The number of the current attempt, from 1. Bytes read from an earlier attempt are invalid. */
  #attempt = 1;
  /** Readable bytes of the current copy. The staging file may hold more, of a copy that is being dropped. */
  #readableBytes: number;
  /** Readers with a `sendfile`, and the verified file that they share. */
  #clients = 0;
  #verifiedFile: Promise<OpenFile | undefined> | undefined;

  constructor(staging: Staging, size: number, deps: GrowingBlobDeps) {
    this.#staging = staging;
    this.#readableBytes = staging.size();
    this.#size = size;
    this.#deps = deps;
  }

  get size(): number {
    return this.#size;
  }

  async append(bytes: Uint8Array): Promise<void> {
    await this.#staging.append(bytes);
    this.#readableBytes += bytes.length;
    this.#wakeReaders();
  }

  /** Sets the expected size. Readers that were given another one fail. */
  expect(size: number): void {
    if (this.#size === size) return;
    this.#size = size;
    this.#wakeReaders();
  }

  /** Drops all bytes. Readers that were given any of them fail. */
  async restart(): Promise<void> {
    // Increment before truncating, so that no reader mistakes the next attempt's bytes for this one's.
    this.#attempt += 1;
    this.#readableBytes = 0;
    this.#wakeReaders();
    await this.#staging.truncate(0);
  }

  get isVerified(): boolean {
    return this.#state.kind === "verified" || this.#state.kind === "durable";
  }

  /** Called when the digest matches: readers may now get their last bytes. */
  markVerified(): void {
    this.#settle({ kind: "verified" });
    this.#retainVerifiedFile();
  }

  /** Called when the blob is in the store, from where readers get the rest. */
  complete(): void {
    this.#settle({ kind: "durable" });
  }

  /** Makes every unfinished reader throw `error`, now or at its next read. */
  fail(error: unknown): void {
    this.#settle({ kind: "failed", error });
  }

  read(
    span: ByteSpan,
    announcedSize: number,
    signal: AbortSignal,
    sendfile?: Sendfile,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const chunks = this.#read(span, announcedSize, signal, sendfile);
    return sendfile === undefined ? chunks : this.#asClient(chunks);
  }

  async *#asClient(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void, undefined> {
    this.#clients += 1;
    this.#retainVerifiedFile();
    try {
      yield* chunks;
    } finally {
      this.#clients -= 1;
      if (this.#clients === 0) {
        const retained = this.#verifiedFile;
        this.#verifiedFile = undefined;
        await (await retained)?.close();
      }
    }
  }

  #retainVerifiedFile(): void {
    if (this.#clients > 0 && this.#state.kind === "verified") this.#verifiedFile ??= this.#staging.retain?.();
  }

  async *#read(
    span: ByteSpan,
    announcedSize: number,
    signal: AbortSignal,
    sendfile?: Sendfile,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    invariant(0 <= span.start && span.start <= span.end && span.end <= announcedSize, "a span lies within its blob");
    const reachesEnd = span.end === announcedSize;
    let at = span.start;
    let attempt = this.#attempt;
    let zeroCopy = span.end - span.start > SMALL_BLOB_BYTES_MAX ? sendfile : undefined;
    while (true) {
      signal.throwIfAborted();
      const file = sendfile === undefined || this.#verifiedFile === undefined ? undefined : await this.#verifiedFile;
      if (this.#state.kind === "failed" && file === undefined) throw this.#state.error;
      const hasBegun = at > span.start;
      if (this.#size !== announcedSize || (this.#attempt !== attempt && hasBegun)) throw restartedError();
      if (file !== undefined) return yield* this.#readVerified(file, { start: at, end: span.end }, sendfile);
      if (this.#state.kind === "durable") break;

      attempt = this.#attempt;
      const state = this.#state;
      const isVerified = state.kind === "verified";
      const mayFinish = isVerified || !reachesEnd;
      const end = Math.min(this.#readableBytes, mayFinish ? span.end : span.end - HELD_BACK_BYTES);
      if (!isVerified && end <= at) {
        await this.#waitForChange(signal);
        continue;
      }
      if (zeroCopy !== undefined && hasBegun && at < end) {
        if (await this.#trySendfile({ start: at, end }, zeroCopy)) at = end;
        else zeroCopy = undefined;
        if (mayFinish && at === span.end) return;
        continue;
      }
      // The response headers go out with the first chunk, so that one is not sent by `sendfile`.
      const buffered = { start: at, end: zeroCopy === undefined ? end : Math.min(end, at + BUFFERED_PREFIX_BYTES) };
      for await (const chunk of this.#readStaged(buffered, attempt)) {
        at += chunk.length;
        yield chunk;
        signal.throwIfAborted();
      }
      if (mayFinish && at === span.end) return;
      // The commit has closed the file, so the rest comes from the store.
      if (isVerified && at < buffered.end && this.#state === state) await this.#waitForChange(signal);
    }
    yield* this.#readStored({ start: at, end: span.end }, signal, sendfile);
  }

  /** Sends staged bytes by `sendfile`. Returns whether it did. */
  async #trySendfile(span: ByteSpan, sendfile: Sendfile): Promise<boolean> {
    try {
      const file = await this.#staging.fileUpTo?.(span.end);
      return file !== undefined && (await sendfile(file, span));
    } catch (cause) {
      throw this.#deps.toReaderError(cause);
    }
  }

  /** Yields the staged bytes of `attempt`. Ends early, without an error, once a new attempt has begun. */
  async *#readStaged(span: ByteSpan, attempt: number): AsyncGenerator<Uint8Array, void, undefined> {
    try {
      for await (const chunk of this.#staging.read(span)) {
        if (this.#attempt !== attempt || this.#state.kind === "failed") return;
        yield chunk;
      }
    } catch (cause) {
      const readerError = this.#deps.toReaderError(cause);
      // The staging file may have been truncated or closed during this read, which must then fail.
      if (this.#attempt === attempt && this.#state.kind === "growing") throw readerError;
    }
  }

  async *#readVerified(
    file: OpenFile,
    span: ByteSpan,
    sendfile?: Sendfile,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    try {
      yield* readStored(file, span, sendfile);
    } catch (cause) {
      throw this.#deps.toReaderError(cause);
    }
  }

  async *#readStored(
    span: ByteSpan,
    signal: AbortSignal,
    sendfile?: Sendfile,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    if (span.start === span.end) return;
    const stored = await this.#deps.openStored(span);
    if (stored === undefined) throw retryableError("the blob was removed while it was read");
    try {
      for await (const chunk of readStored(stored, span, sendfile)) {
        signal.throwIfAborted();
        yield chunk;
      }
    } finally {
      await stored.close();
    }
  }

  async #waitForChange(signal: AbortSignal): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<undefined>();
    const wake = (): void => resolve(undefined);
    this.#waiting.add(wake);
    signal.addEventListener("abort", wake);
    await promise;
    signal.removeEventListener("abort", wake);
    this.#waiting.delete(wake);
  }

  #wakeReaders(): void {
    for (const wake of this.#waiting) wake();
    this.#waiting.clear();
  }

  #settle(state: State): void {
    if (this.#state.kind !== "growing" && this.#state.kind !== "verified") return;
    this.#state = state;
    this.#wakeReaders();
  }
}
