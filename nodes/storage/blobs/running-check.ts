/**
 * An incremental hash of one file, shared by all its readers. Any reader that has the next bytes adds them, so a file
 * that is sent in full is read only once, and many readers cost one hash. `finish` reads the remainder itself.
 */
import { createHash, type Hash } from "node:crypto";

import { PROGRESS_TTL_MS } from "../../../shared/limits.ts";
import { algorithmOf, type Digest, hexOf } from "../../../shared/oci/digest.ts";
import type { StoredBlob } from "../../ports/blob-store.ts";
import type { Clock } from "../../ports/clock.ts";

/** The interval of progress notifications, far below the idle timeouts of proxies, clients and peers. */
const PROGRESS_EVERY_MS = 1_000;

/** `unreadable`: the disk returned an error, which may be transient. */
export type BlobCheck = "valid" | "corrupt" | "unreadable";

/** A rate limiter: awaited after each chunk that was read. */
export type Pace = (bytes: number) => Promise<void>;

type RunningCheckDeps = { readonly clock: Clock; readonly onResult: (result: BlobCheck) => void };

export class RunningCheck {
  readonly #digest: Digest;
  readonly #size: number;
  readonly #deps: RunningCheckDeps;
  readonly #hash: Hash;
  #hashedBytes = 0;
  #result: BlobCheck | undefined;
  #finishing: Promise<BlobCheck> | undefined;
  #progress = Promise.withResolvers<undefined>();
  #progressAtMs: number;
  readonly #startedMs: number;

  constructor(digest: Digest, size: number, deps: RunningCheckDeps) {
    this.#digest = digest;
    this.#size = size;
    this.#deps = deps;
    this.#hash = createHash(algorithmOf(digest));
    this.#startedMs = deps.clock.monotonicMs();
    this.#progressAtMs = this.#startedMs;
  }

  get result(): BlobCheck | undefined {
    return this.#result;
  }

  get isAdvancing(): boolean {
    return this.#deps.clock.monotonicMs() - this.#progressAtMs < PROGRESS_TTL_MS;
  }

  /** Whether the check has outlasted its first progress tick. */
  get isSlow(): boolean {
    return this.#progressAtMs - this.#startedMs >= PROGRESS_EVERY_MS;
  }

  /** Whether `finish` has been called, and so needs no other caller's `blob`. */
  get isFinishing(): boolean {
    return this.#finishing !== undefined;
  }

  get leftBytes(): number {
    return this.#size - this.#hashedBytes;
  }

  /** Hashes the part of `chunk`, read at offset `at`, that continues the bytes hashed so far, if there is such a part. */
  add(at: number, chunk: Uint8Array): void {
    if (this.#result !== undefined || at > this.#hashedBytes || at + chunk.length <= this.#hashedBytes) return;
    this.#hash.update(chunk.subarray(this.#hashedBytes - at));
    this.#hashedBytes = at + chunk.length;
    if (this.leftBytes === 0) this.#compare();
    else if (this.#deps.clock.monotonicMs() - this.#progressAtMs >= PROGRESS_EVERY_MS) this.#notifyProgress();
  }

  /** Reads the rest from `blob`, which must stay open until this settles. Later callers share the first one's reads. */
  async finish(blob: StoredBlob, pace?: Pace): Promise<BlobCheck> {
    this.#finishing ??= this.#readRest(blob, pace);
    return await this.#finishing;
  }

  /** Ends the check without a verdict on the bytes. */
  abandon(): void {
    if (this.#result === undefined) this.#settle("unreadable");
  }

  /** Resolves at the next progress tick (about once a second), or when the check completes. */
  async progress(): Promise<void> {
    if (this.#result === undefined) await this.#progress.promise;
  }

  async #readRest(blob: StoredBlob, pace?: Pace): Promise<BlobCheck> {
    if (this.#result !== undefined) return this.#result;
    let at = this.#hashedBytes;
    const chunks = blob.read({ start: at, end: this.#size })[Symbol.asyncIterator]();
    try {
      for (;;) {
        const next = await readNext(chunks);
        // A reader may have added the last bytes meanwhile.
        if (this.result !== undefined) return this.result;
        if (next === "unreadable") return this.#settle(next);
        if (next === undefined) return this.#compare();
        this.add(at, next);
        at += next.length;
        await pace?.(next.length);
      }
    } finally {
      await chunks.return?.();
    }
  }

  #compare(): BlobCheck {
    return this.#settle(this.#hash.digest("hex") === hexOf(this.#digest) ? "valid" : "corrupt");
  }

  #settle(result: BlobCheck): BlobCheck {
    this.#result = result;
    this.#deps.onResult(result);
    this.#notifyProgress();
    return result;
  }

  #notifyProgress(): void {
    this.#progressAtMs = this.#deps.clock.monotonicMs();
    this.#progress.resolve(undefined);
    this.#progress = Promise.withResolvers();
  }
}

/** Reads the next chunk. Separate, so that a disk error becomes a result while an error from `pace` propagates. */
async function readNext(chunks: AsyncIterator<Uint8Array>): Promise<Uint8Array | "unreadable" | undefined> {
  try {
    const next = await chunks.next();
    return next.done === true ? undefined : next.value;
  } catch {
    return "unreadable";
  }
}
