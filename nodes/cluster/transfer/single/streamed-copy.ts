/**
 * The target of a transfer on a node with a full disk: one client gets the bytes as they arrive, and nothing is
 * stored. The transfer waits while the client takes a chunk, so the client sets the pace and no queue is needed.
 *
 * Every byte of the blob is hashed, also before the client's span. The blob's last byte is held back until the digest
 * is known, so a wrong copy ends in a broken response. A span that stops earlier ends when its bytes have arrived.
 */
import { createHash, type Hash } from "node:crypto";
import type { ByteSpan } from "../../../../shared/oci/byte-range.ts";
import { algorithmOf, type Digest, digestFromHex } from "../../../../shared/oci/digest.ts";
import { Notifier } from "../../runtime/notifier.ts";
import { restartedError } from "../unavailable.ts";
import type { ArrivingBlob, TransferTarget } from "./target.ts";

/** The digest of the first `size` bytes of a copy. */
export type HashedPrefix = { readonly size: number; readonly digest: Digest };

export type StreamedRead = {
  readonly digest: Digest;
  /** The size that was announced to the client. */
  readonly size: number;
  readonly span: ByteSpan;
  /** The failed copy that sent the client's earlier bytes. They are valid only if this copy has the same prefix. */
  readonly prefix: HashedPrefix | undefined;
};

export class StreamedCopy implements TransferTarget {
  readonly #read: StreamedRead;
  readonly #changed = new Notifier();
  #blob: ArrivingBlob | undefined;
  #hash: Hash;
  #receivedBytes = 0;
  #hasSamePrefix = false;
  #hasSentBytes = false;
  #pendingChunk: { readonly bytes: Uint8Array; readonly taken: () => void } | undefined;
  #lastByte = new Uint8Array();
  #isVerified = false;
  #failure: { readonly error: unknown } | undefined;

  constructor(read: StreamedRead) {
    this.#read = read;
    this.#hash = createHash(algorithmOf(read.digest));
  }

  get blob(): ArrivingBlob | undefined {
    return this.#blob;
  }

  get receivedBytes(): number {
    return this.#receivedBytes;
  }

  async open(size: number): Promise<void> {
    this.#blob = { size, read: (_span, _size, signal) => this.chunks(signal) };
    this.expect(size);
  }

  expect(size: number): void {
    if (size !== this.#read.size) this.fail(restartedError());
  }

  async append(chunk: Uint8Array): Promise<void> {
    const { size, span } = this.#read;
    const at = this.#receivedBytes;
    this.#hashChunk(chunk);
    const part = (from: number, to: number): Uint8Array => chunk.subarray(Math.max(0, from - at), Math.max(0, to - at));
    const last = part(Math.max(span.start, size - 1), span.end);
    if (last.length > 0) this.#lastByte = Uint8Array.from(last);

    const bytes = part(span.start, Math.min(span.end, size - 1));
    if (bytes.length === 0 || this.#failure !== undefined) return;
    const { promise, resolve } = Promise.withResolvers<undefined>();
    this.#hasSentBytes = true;
    this.#pendingChunk = { bytes, taken: () => resolve(undefined) };
    this.#changed.notify();
    await promise;
  }

  async restart(): Promise<void> {
    if (this.#hasSentBytes) this.fail(restartedError());
    this.#hash = createHash(algorithmOf(this.#read.digest));
    this.#receivedBytes = 0;
    this.#hasSamePrefix = false;
  }

  async finish(): Promise<boolean> {
    const { digest, prefix } = this.#read;
    if (this.#digestSoFar() !== digest) return false;
    if (prefix !== undefined && !this.#hasSamePrefix) this.fail(restartedError());
    this.#isVerified = true;
    this.#changed.notify();
    return true;
  }

  fail(error: unknown): void {
    this.#failure ??= { error };
    this.#pendingChunk?.taken();
    this.#changed.notify();
  }

  async release(): Promise<void> {}

  /** Yields the bytes of the span, each chunk valid until the next is asked for. To be called once. */
  async *chunks(signal: AbortSignal): AsyncGenerator<Uint8Array, void> {
    const { size, span } = this.#read;
    let at = span.start;
    while (at < span.end || span.end === size) {
      signal.throwIfAborted();
      if (this.#failure !== undefined) throw this.#failure.error;
      if (this.#isVerified) break;
      const pending = this.#pendingChunk;
      if (pending === undefined) {
        await this.#changed.next(signal);
      } else {
        at += pending.bytes.length;
        yield pending.bytes;
        this.#pendingChunk = undefined;
        pending.taken();
      }
    }
    if (this.#lastByte.length > 0) yield this.#lastByte;
  }

  #hashChunk(chunk: Uint8Array): void {
    const { prefix } = this.#read;
    const splitAt = (prefix?.size ?? 0) - this.#receivedBytes;
    const endsPrefix = splitAt > 0 && splitAt <= chunk.length;
    if (endsPrefix) {
      this.#hash.update(chunk.subarray(0, splitAt));
      this.#hasSamePrefix = this.#digestSoFar() === prefix?.digest;
    }
    this.#hash.update(endsPrefix ? chunk.subarray(splitAt) : chunk);
    this.#receivedBytes += chunk.length;
  }

  #digestSoFar(): Digest {
    return digestFromHex(algorithmOf(this.#read.digest), this.#hash.copy().digest("hex"));
  }
}
