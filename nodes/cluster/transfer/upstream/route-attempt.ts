import { PeerError } from "../../../../shared/cluster/peer-error.ts";
import { UpstreamError } from "../../../../shared/cluster/upstream-error.ts";
import { RegistryError } from "../../../../shared/oci/errors.ts";
import type { Fault } from "../../../protocol/blob-fetch.ts";
import type { PeerDirectory, ReachablePeer } from "../../membership/peer-directory.ts";
import type { UpstreamAccess } from "../../upstreams/upstream-access.ts";
import type { BandwidthLimiter } from "../outbound/bandwidth-limiter.ts";
import type { OpenStream } from "../pool/connection-pool.ts";
import type { PeerPools } from "../pool/peer-pools.ts";
import type { CachedBlob, CachedBlobs } from "./cached-blobs.ts";

const FAULTS: Readonly<Record<Fault, string>> = {
  "wrong-digest": "it sent bytes that do not match the digest",
  "too-long": "it sent more bytes than the manifest says",
  "too-short": "it sent fewer bytes than the manifest says",
};

export type RouteAttemptDeps = {
  readonly upstreamAccess: Pick<UpstreamAccess, "readBlob" | "noteError" | "unavailable">;
  readonly cachedBlobs: CachedBlobs;
  readonly pools: Pick<PeerPools, "stream">;
  readonly limiter: Pick<BandwidthLimiter, "download">;
  readonly directory: Pick<PeerDirectory, "peer" | "onChanged">;
};

/** A `fetcher` is asked to go to the upstream itself. A `gateway` finds its own way, for its region. */
export type Route = { readonly blob: CachedBlob; readonly isProof?: boolean } & (
  | { readonly kind: "direct"; readonly peer?: undefined }
  | { readonly kind: "fetcher" | "gateway"; readonly peer: ReachablePeer }
);

/** One attempt to get a blob from its upstream, by one route. */
export class RouteAttempt {
  /** Unique in its transfer, and no node's name. */
  readonly name: string;
  readonly route: Route;
  readonly #deps: RouteAttemptDeps;
  #receivedBytes = 0;
  #error: unknown;

  constructor(deps: RouteAttemptDeps, name: string, route: Route) {
    this.#deps = deps;
    this.name = name;
    this.route = route;
  }

  get receivedBytes(): number {
    return this.#receivedBytes;
  }

  /** Why the transfer has left it. Without an error, that was for its silence. */
  get failure(): unknown {
    return this.#error ?? new UpstreamError("unreachable", "it sent nothing for too long");
  }

  get hasLostConnection(): boolean {
    const error = this.#error;
    return error instanceof PeerError
      ? error.kind !== "refused"
      : error instanceof UpstreamError && error.kind === "unreachable";
  }

  blame(fault: Fault): void {
    const error = new UpstreamError("invalid", FAULTS[fault]);
    this.#error = error;
    if (this.route.kind === "direct") this.#deps.upstreamAccess.noteError(this.route.blob.from, error);
  }

  async *read(offset: number, isBackground: boolean, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const { upstreamAccess, cachedBlobs, limiter } = this.#deps;
    const { peer, blob } = this.route;
    const { from, digest, size } = blob;
    this.#error = undefined;
    try {
      const chunks =
        peer === undefined
          ? limiter.download(upstreamAccess.readBlob(from, { digest, size, offset }, signal), signal)
          : this.#readThrough(peer, offset, isBackground, signal);
      for await (const chunk of chunks) {
        if (cachedBlobs.upstreamOf(from.repo) === undefined) {
          throw new RegistryError("DENIED", { digest }, { message: "the policy no longer allows it" });
        }
        this.#receivedBytes += chunk.length;
        yield chunk;
      }
    } catch (cause) {
      if (!signal.aborted) this.#error = cause;
      throw cause;
    }
  }

  /** The peer may be silent for long while its own transfer is queued, so its loss is learned from the directory. */
  async *#readThrough(
    peer: ReachablePeer,
    offset: number,
    isBackground: boolean,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    const { directory, pools } = this.#deps;
    const { node } = peer.nodeInfo;
    const { kind, blob, isProof = false } = this.route;
    const lost = new AbortController();
    const stopListening = directory.onChanged(() => {
      if (directory.peer(node)?.reachability !== "reachable") lost.abort(new Error(`${node} cannot be reached`));
    });
    try {
      const options = {
        repo: blob.from.repo,
        isBackground,
        isRelayed: kind === "gateway",
        isFromUpstream: kind === "fetcher" || isProof,
      };
      const reading = AbortSignal.any([signal, lost.signal]);
      const open: OpenStream = (via) => peer.link.readBlob(blob.digest, offset, reading, { ...options, ...via });
      yield* pools.stream(peer, open, { isBackground });
    } finally {
      stopListening();
    }
  }
}
