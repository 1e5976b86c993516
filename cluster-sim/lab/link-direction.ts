/**
 * What the network does to bytes that travel from one node to another. The names are those of toxiproxy: `latency`,
 * `bandwidth`, `slicer`, `limit_data`, `timeout` (here a cut: nothing is lost, nothing arrives, nobody is told).
 *
 * One object stands for one direction between two nodes, whichever of them dialled: bytes from eu to us are requests on
 * connections that eu opened, and answers on those that us opened. So a one-way cut is one flag, and all connections
 * share the bandwidth of the line, as on a real cable.
 */
import { once, setMaxListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

import { invariant } from "../../shared/invariant.ts";

export type Toxics = {
  /** Each byte arrives this much later, give or take up to the jitter; order is kept. Milliseconds, one way. */
  readonly latency?: { readonly latencyMs: number; readonly jitterMs: number } | undefined;
  readonly bandwidth?: { readonly bytesPerSecond: number } | undefined;
  /** Chunks are cut into pieces of about this size, sent one by one. */
  readonly slicer?:
    | { readonly averageBytes: number; readonly variationBytes: number; readonly delayMs: number }
    | undefined;
  /** A connection is reset after this many bytes in this direction. */
  readonly limitData?: { readonly bytes: number } | undefined;
  /** A cut: bytes are held back, and go on when it ends, as lost packets are sent again. */
  readonly timeout?: true | undefined;
};

/** A line with limited bandwidth takes bytes in pieces of this size, so that connections take turns. */
const PACED_PIECE_BYTES = 16 * 1024;
/** A fast line takes what it sends in this time, if that is more: each piece costs a system call at either end. */
const PACED_PIECE_SECONDS = 0.002;
/**
 * A line queues bytes for this long, as a router does, and takes more when half of them are sent. Without a queue it
 * would stand idle whenever a timer is late, and fall short of its rate.
 */
const QUEUE_MS = 20;

export class LinkDirection {
  readonly #usual: Toxics;
  #toxics: Toxics;
  readonly #changes = new EventTarget();
  #lineFreeAtMs = 0;
  #sentBytes = 0;

  /** `usual` is the state that `heal` returns to. */
  constructor(usual: Toxics = {}) {
    this.#usual = usual;
    this.#toxics = usual;
    // Every connection waits by itself for the end of a cut.
    setMaxListeners(0, this.#changes);
  }

  get toxics(): Toxics {
    return this.#toxics;
  }

  get sentBytes(): number {
    return this.#sentBytes;
  }

  get isCut(): boolean {
    return this.#toxics.timeout === true;
  }

  /** Changes what `patch` names, for open connections too; a key set to `undefined` takes that toxic away. */
  poison(patch: Toxics): void {
    this.#toxics = { ...this.#toxics, ...patch };
    this.#changes.dispatchEvent(new Event("change"));
  }

  heal(): void {
    this.#toxics = this.#usual;
    this.#lineFreeAtMs = 0;
    this.#changes.dispatchEvent(new Event("change"));
  }

  /** Resolves when the direction is not cut. @throws when `signal` aborts first. */
  async whole(signal: AbortSignal): Promise<void> {
    while (this.isCut) await once(this.#changes, "change", { signal });
  }

  /** How long a byte that starts now takes, in ms. */
  travelMs(): number {
    const { latency } = this.#toxics;
    if (latency === undefined) return 0;
    const jitter = (Math.random() * 2 - 1) * latency.jitterMs;
    return Math.max(0, latency.latencyMs + jitter);
  }

  /** Splits `chunk` into the pieces in which this direction sends it. */
  *pieces(chunk: Uint8Array): Generator<Uint8Array> {
    let at = 0;
    while (at < chunk.length) {
      const end = at + this.#pieceBytes(chunk.length - at);
      yield chunk.subarray(at, end);
      at = end;
    }
  }

  /**
   * Queues `byteCount` bytes behind all earlier ones, and waits while the queue is full.
   * @returns the time, by `performance.now()`, at which the line has sent them. @throws when `signal` aborts.
   */
  async transmit(byteCount: number, signal: AbortSignal): Promise<number> {
    this.#sentBytes += byteCount;
    const { bandwidth, slicer } = this.#toxics;
    if (slicer !== undefined && slicer.delayMs > 0) await sleep(slicer.delayMs, undefined, { signal });
    const nowMs = performance.now();
    if (bandwidth === undefined) return nowMs;
    const sentAtMs = Math.max(nowMs, this.#lineFreeAtMs) + (byteCount * 1000) / bandwidth.bytesPerSecond;
    this.#lineFreeAtMs = sentAtMs;
    if (sentAtMs - nowMs > QUEUE_MS) await sleep(sentAtMs - nowMs - QUEUE_MS / 2, undefined, { signal });
    return sentAtMs;
  }

  #pieceBytes(bytesLeft: number): number {
    const { slicer, bandwidth } = this.#toxics;
    const pacedBytes = Math.floor((bandwidth?.bytesPerSecond ?? Number.POSITIVE_INFINITY) * PACED_PIECE_SECONDS);
    if (slicer === undefined) return Math.min(bytesLeft, Math.max(PACED_PIECE_BYTES, pacedBytes));
    invariant(slicer.averageBytes > slicer.variationBytes, "a slice holds at least one byte");
    const variation = (Math.random() * 2 - 1) * slicer.variationBytes;
    return Math.min(bytesLeft, Math.max(1, Math.round(slicer.averageBytes + variation)));
  }
}
