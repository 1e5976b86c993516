import { InvariantError } from "../../../shared/invariant.ts";
import { UPLOAD_TAIL_MS } from "../../../shared/limits.ts";
import type { StoredBlobOffer, UploadOffer } from "../../ports/offers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Staging } from "../../ports/staging.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { ReachablePeer } from "../membership/peer-directory.ts";
import { canKeepData } from "../placement/keep-promises.ts";
import { IdleTimeout } from "../runtime/idle-timeout.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { TrafficCounter } from "../traffic/traffic-counter.ts";
import type { OpenStream } from "../transfer/pool/connection-pool.ts";
import { meteredRead } from "../transfer/pool/metered-read.ts";
import type { PeerPools } from "../transfer/pool/peer-pools.ts";
import type { Residency } from "../transfer/residency.ts";

/** Limit on in-progress uploads that a node streams from peers at once. Each uses an RPC stream and a file. */
export const STREAMED_UPLOADS_MAX = 16;
/** Idle timeout, after which the upload counts as abandoned. */
export const UPLOAD_STREAM_IDLE_MS = 60_000;
/** Longest wait between the end of the stream and the peer's notice of the digest, which arrive in either order. */
const REORDER_TIMEOUT_MS = 2_000;

export type UploadStreamerDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly metadata: Pick<Metadata, "self" | "fenceReason" | "writeGate">;
  readonly residency: Pick<Residency, "allows">;
  readonly traffic: TrafficCounter;
  readonly pools: Pick<PeerPools, "stream">;
};

/** Reads one upload from another region while a client sends it there, and learns its digest at the end. */
export class UploadStreamer {
  readonly #deps: UploadStreamerDeps;
  readonly #source: ReachablePeer;
  readonly #offer: UploadOffer;
  readonly #reading = new AbortController();
  readonly #blobKnown = new Notifier();
  /** The deadlines after the commit, which abort the stream. */
  readonly #timeouts: IdleTimeout[] = [];
  #blob: StoredBlobOffer | undefined;

  constructor(deps: UploadStreamerDeps, source: ReachablePeer, offer: UploadOffer) {
    this.#deps = deps;
    this.#source = source;
    this.#offer = offer;
  }

  /** Sets the blob that the upload became. Other work now waits for `stream`, so this also starts a deadline. */
  setBlob(blob: StoredBlobOffer): void {
    this.#blob = blob;
    this.#blobKnown.notify();
    if (!this.#reading.signal.aborted) this.#abortAfter(UPLOAD_TAIL_MS + REORDER_TIMEOUT_MS);
  }

  /** Returns the blob that the upload became, if any. `staging` then has all or some of its bytes, not verified. */
  async stream(staging: Staging, stopping: AbortSignal): Promise<StoredBlobOffer | undefined> {
    const { metadata, residency, timers } = this.#deps;
    for await (const chunk of this.#chunks(stopping)) {
      if (!residency.allows(this.#offer.repo) || !canKeepData(metadata)) return undefined;
      await staging.append(chunk);
    }
    // Do not wait if the upload ended before the stream began: that would occupy a stream slot.
    if (staging.size() > 0) await this.#blobKnown.nextWithin(timers, REORDER_TIMEOUT_MS, stopping);
    return this.#blob;
  }

  [Symbol.dispose](): void {
    this.#reading.abort(new Error("the upload is no longer streamed"));
    for (const timeout of this.#timeouts) timeout.cancel();
  }

  /** A broken stream ends without an error, because an ordinary transfer can resume from there. */
  async *#chunks(stopping: AbortSignal): AsyncGenerator<Uint8Array> {
    const { metadata, pools } = this.#deps;
    const { link, nodeInfo } = this.#source;
    const copy = { source: nodeInfo.region, target: metadata.self.region, repo: this.#offer.repo };
    const idle = { timeoutMs: UPLOAD_STREAM_IDLE_MS, onIdle: () => this[Symbol.dispose]() };
    try {
      const signal = AbortSignal.any([stopping, this.#reading.signal]);
      const open: OpenStream = (via) => link.readUpload(this.#offer.upload, signal, via);
      yield* meteredRead(this.#deps, pools.stream(this.#source, open, { isBackground: true }), copy, idle);
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
    }
  }

  #abortAfter(limitMs: number): void {
    this.#timeouts.push(new IdleTimeout(this.#deps, limitMs, () => this[Symbol.dispose]()));
  }
}
