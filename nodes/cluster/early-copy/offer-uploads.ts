import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import { supports } from "../../../shared/cluster/protocol-features.ts";
import { UPLOAD_TAIL_MS } from "../../../shared/limits.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { bansRegion, possibleRules } from "../../../shared/policy/evaluate.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { bandwidthLimitAt } from "../../../shared/policy/sections/bandwidth.ts";
import type { Clock } from "../../ports/clock.ts";
import type { UploadNumber } from "../../ports/offers.ts";
import type { NodeInfo } from "../../ports/peers.ts";
import { replicasOf } from "../../protocol/image-targets.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { SizedBlob } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type {
  CommittedBlob,
  UploadedBytes,
  UploadName,
  UploadObserver,
} from "../../storage/uploads/upload-observer.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import type { PlacementMap } from "../placement/placement-map.ts";
import type { Pacer } from "../transfer/outbound/pacer.ts";
import { GrowingUpload } from "./growing-upload.ts";
import { OfferOutbox, type OfferOutboxDeps } from "./offer-outbox.ts";

/** An upload is offered if it still grows `delayMs` after reaching `bytes`. Shorter ones end before a peer joins. */
export type StreamThreshold = { readonly bytes: number; readonly delayMs: number };
const STREAM_THRESHOLD: StreamThreshold = { bytes: 4 * 1024 * 1024, delayMs: 50 };
/**
 * The threshold for pushes that may wait for a write concern. A streamer (a node that streams the upload) never catches
 * up if the client is as fast as the link, so a late start would delay the push by the same time.
 */
const WRITE_CONCERN_THRESHOLD: StreamThreshold = { bytes: 64 * 1024, delayMs: 5 };

export type OfferUploadsDeps = OfferOutboxDeps & {
  readonly metadata: Pick<Metadata, "self">;
  readonly blobs: Pick<Blobs, "open">;
  readonly map: Pick<PlacementMap, "ring" | "earlyTargets">;
  readonly policy: Pick<PolicyView, "current">;
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly pacer: Pick<Pacer, "inBackground">;
  readonly clock: Clock;
  readonly streamThreshold?: StreamThreshold | undefined;
};

type LargeUpload = {
  readonly number: UploadNumber;
  readonly repo: RepositoryName;
  readonly bytes: GrowingUpload;
  /** The nodes that were offered the upload and have not begun to read it. */
  readonly invited: Set<NodeId>;
  readonly streamers: Map<Region, NodeId>;
  /** When to offer the upload; `undefined` once it is offered or withdrawn. */
  offerAtMs: number | undefined;
  commit?: { readonly atMs: number; readonly size: number };
};

/** Announces pushed blobs to their future replicas, and streams large uploads to one *streamer* in each region. */
export class OfferUploads implements UploadObserver {
  readonly #deps: OfferUploadsDeps;
  readonly #outbox: OfferOutbox;
  /** By upload session ID. */
  readonly #largeUploads = new Map<string, LargeUpload>();
  #lastNumber = 0;

  constructor(deps: OfferUploadsDeps) {
    this.#deps = deps;
    this.#outbox = new OfferOutbox(deps);
  }

  onGrown(name: UploadName, staged: UploadedBytes): void {
    const { clock } = this.#deps;
    // Do not copy an upload that may exceed its quota. If it is accepted after all, it is offered at its commit.
    if (name.meter?.isInDoubt() === true) return this.onRolledBack(name.id);
    const upload = this.#largeUploads.get(name.id) ?? this.#trackIfLarge(name, staged);
    if (upload === undefined) return;
    upload.bytes.grow(staged);
    if (upload.offerAtMs === undefined || clock.monotonicMs() < upload.offerAtMs) return;
    upload.offerAtMs = undefined;
    this.#invite(name, upload);
  }

  /** The upload is not offered again: each failed request of a client would send all earlier chunks once more. */
  onRolledBack(id: string): void {
    const upload = this.#largeUploads.get(id);
    if (upload === undefined) return;
    upload.offerAtMs = undefined;
    upload.invited.clear();
    upload.streamers.clear();
    upload.bytes.withdraw();
  }

  onCommitted({ id, repo }: UploadName, blob: CommittedBlob): void {
    const upload = this.#largeUploads.get(id);
    upload?.bytes.commit(blob.digest);
    if (upload !== undefined) upload.commit = { atMs: this.#deps.clock.monotonicMs(), size: blob.size };
    this.#offer(repo, blob, upload);
  }

  onMounted(repo: RepositoryName, { digest, size }: SizedBlob): void {
    this.#offer(repo, { digest, size, bytes: undefined }, undefined);
  }

  #offer(repo: RepositoryName, { digest, size, bytes }: CommittedBlob, upload: LargeUpload | undefined): void {
    const { map, metadata } = this.#deps;
    const peers = this.#peers();
    if (peers.length === 0) return;
    const targets = map.earlyTargets(repo, metadata.self.region);
    for (const peer of peers) {
      const { node, region } = peer.nodeInfo;
      const rank = replicasOf(map.ring, targets, region, digest).indexOf(node);
      const by = upload?.streamers.get(region);
      const streamed = upload === undefined || by === undefined ? undefined : { upload: upload.number, by };
      // Every node of a streamer's region is notified, because a client may ask any of them for the blob.
      if (rank === -1 && streamed === undefined) continue;
      const isInline = rank === 0 && streamed === undefined && !this.#hasBandwidthLimit(region);
      this.#outbox.send(peer, { kind: "blob", repo, digest, size, streamed, bytes: isInline ? bytes : undefined });
    }
  }

  onEnded(id: string): void {
    this.#largeUploads.get(id)?.bytes.withdraw();
    this.#largeUploads.delete(id);
  }

  /** Answers `PeerCalls.readUpload`. */
  async *read({ node, region }: NodeInfo, number: UploadNumber, callerSignal: AbortSignal): AsyncGenerator<Uint8Array> {
    const { pacer, policy, clock, workers } = this.#deps;
    const upload = this.#largeUploads.values().find((one) => one.number === number);
    if (upload?.invited.delete(node) !== true) throw new RegistryError("BLOB_UPLOAD_UNKNOWN");
    const signal = AbortSignal.any([callerSignal, workers.signal]);
    upload.streamers.set(region, node);
    using _ = { [Symbol.dispose]: () => upload.streamers.delete(region) };
    const sent = { sinceMs: clock.monotonicMs(), bytes: 0 };
    for await (const chunk of pacer.inBackground(upload.bytes.read(signal), region, signal)) {
      signal.throwIfAborted();
      if (bansRegion(policy.current(), upload.repo, region)) throw new RegistryError("DENIED", { region });
      yield chunk;
      sent.bytes += chunk.length;
      if (this.#isTooFarBehind(upload, sent)) return;
    }
  }

  /**
   * A streamer that will not finish soon gets the rest by an ordinary transfer, which clients can read, write concern
   * can prioritize, and a restart can resume. That costs two round trips, and hashing the first part again.
   */
  #isTooFarBehind({ commit }: LargeUpload, sent: { readonly sinceMs: number; readonly bytes: number }): boolean {
    if (commit === undefined) return false;
    const expectedMs = ((this.#deps.clock.monotonicMs() - sent.sinceMs) * commit.size) / sent.bytes;
    return sent.sinceMs + expectedMs > commit.atMs + UPLOAD_TAIL_MS;
  }

  #thresholdOf(repo: RepositoryName): StreamThreshold {
    const { policy, streamThreshold } = this.#deps;
    const hasConcern = possibleRules(policy.current(), repo).some(({ writeConcern }) => writeConcern.regions > 1);
    return streamThreshold ?? (hasConcern ? WRITE_CONCERN_THRESHOLD : STREAM_THRESHOLD);
  }

  #trackIfLarge({ id, repo }: UploadName, staged: UploadedBytes): LargeUpload | undefined {
    const { bytes, delayMs } = this.#thresholdOf(repo);
    if (staged.size() < bytes) return undefined;
    this.#lastNumber += 1;
    return this.#largeUploads.getOrInsert(id, {
      number: this.#lastNumber,
      repo,
      bytes: new GrowingUpload(this.#deps.blobs, staged),
      invited: new Set(),
      streamers: new Map(),
      offerAtMs: this.#deps.clock.monotonicMs() + delayMs,
    });
  }

  /** Picks a streamer per region. Most clients send the digest last, so it may not be one of the blob's replicas. */
  #invite({ id, repo, digest = digestOf(Buffer.from(id)) }: UploadName, upload: LargeUpload): void {
    const { map, metadata } = this.#deps;
    const { region: own } = metadata.self;
    const peers = new Map(this.#peers().map((peer) => [peer.nodeInfo.node, peer]));
    for (const region of map.earlyTargets(repo, own).regions.filter((one) => one !== own)) {
      const [streamer, ...others] = map.ring.nodesFor(region, digest).map((node) => peers.get(node));
      // A node that cannot be notified of the streamer would bring the blob into the region a second time.
      if (streamer === undefined || others.includes(undefined)) continue;
      upload.invited.add(streamer.nodeInfo.node);
      this.#outbox.send(streamer, { kind: "upload", repo, upload: upload.number });
    }
  }

  #peers(): readonly ReachablePeer[] {
    return this.#deps.directory.reachable().filter(({ nodeInfo }) => supports(nodeInfo, "offer"));
  }

  #hasBandwidthLimit(target: Region): boolean {
    const { policy, metadata, clock } = this.#deps;
    return bandwidthLimitAt(policy.current().bandwidth, metadata.self.region, target, clock.wallMs()) !== undefined;
  }
}
