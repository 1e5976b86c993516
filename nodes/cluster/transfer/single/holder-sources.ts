/** The nodes from which one transfer can read its blob: its holders, also on detours, and the gateway of this region. */
import type { NodeIdentity } from "../../../../shared/cluster/identity.ts";
import type { Author } from "../../../../shared/crdt/register.ts";
import { invariant } from "../../../../shared/invariant.ts";
import { HOLDERS_QUERIED_MAX } from "../../../../shared/limits.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { Holder } from "../../../protocol/blob-fetch.ts";
import type { MetadataReader } from "../../../storage/reader/metadata-reader.ts";
import type { PeerDirectory, ReachablePeer } from "../../membership/peer-directory.ts";
import type { HolderFound, HolderQuery } from "../../membership/search-holders.ts";
import { pathName } from "../../paths/detour.ts";
import type { Paths } from "../../paths/paths.ts";
import type { Tasks } from "../../runtime/tasks.ts";
import { type BlobPathsDeps, blobPaths } from "../blob-paths.ts";
import { findHolders, searchConnectingPeers } from "../find-holders.ts";
import { type GatewayDeps, gatewayFor } from "../gateway.ts";
import type { HolderCache } from "../holder-cache.ts";
import { cheapestFirst, type PathPriceDeps, priceFrom } from "../path-price.ts";
import type { PeerPools } from "../pool/peer-pools.ts";
import { FIRST_PIECE_BYTES_MIN, SHORT_READ, SPLIT_BYTES_MIN } from "../pool/piece-reader.ts";
import type { TransferPriority } from "../transfer-scheduler.ts";
import type { BlobSender } from "../verified-copy.ts";
import { canSplit, readInOneStream, readInPieces } from "./holder-read.ts";
import type { Source, SourceRead } from "./source.ts";
import { SpeculativeRead } from "./speculative-read.ts";

export type HolderSourcesDeps = GatewayDeps &
  PathPriceDeps &
  BlobPathsDeps & {
    readonly paths: Pick<Paths, "onChanged" | "hasPausedMember" | "reportTimeout">;
    readonly self: Pick<NodeIdentity, "node" | "region">;
    readonly directory: Pick<PeerDirectory, "reachable" | "peers" | "onChanged">;
    readonly reader: Pick<MetadataReader, "blobAuthors">;
    readonly holderCache: Pick<HolderCache, "find">;
    readonly pools: PeerPools;
    /** Whether the bytes go straight to a client, and not to the disk. */
    readonly isClientPaced: boolean;
    readonly timers: Timers;
  };

type Transfer = {
  /** The first reader's repository; `undefined` for a blob that is only to be stored. */
  readonly repo: RepositoryName | undefined;
  readonly digest: Digest;
  readonly isOnDemand: boolean;
  readonly prefersCheapest: () => boolean;
  readonly requestIds: readonly string[];
  readonly ending: AbortSignal;
  readonly tasks: Tasks;
  readonly onFound: (holder: Holder) => void;
  readonly onPathAdded: () => void;
};

/** Extra stall timeout for a gateway, whose transfer may be queued or throttled. Skipping it costs a WAN copy. */
const GATEWAY_GRACE_MS: Readonly<Record<TransferPriority, number>> = { client: 10_000, background: 60_000 };

export class HolderSources {
  readonly #deps: HolderSourcesDeps;
  readonly #transfer: Transfer;
  readonly #peersByName = new Map<string, ReachablePeer>();
  /** The node of this region that fetches the blob from other regions for this one. */
  #gateway: ReachablePeer | undefined;
  #speculative: SpeculativeRead | undefined;
  #hasSearched = false;
  /** The lowest price among the peers of other regions. */
  #lowestPrice = 0;

  constructor(deps: HolderSourcesDeps, transfer: Transfer) {
    this.#deps = deps;
    this.#transfer = transfer;
    this.#gateway = gatewayFor(deps, transfer.digest);
    transfer.ending.addEventListener(
      "abort",
      deps.paths.onChanged((hasNewPath) => {
        if (hasNewPath) transfer.onPathAdded();
      }),
    );
  }

  /** Whether a speculative read could save time: no holder is known, and none has to be read through a gateway. */
  get maySpeculate(): boolean {
    return this.#peersByName.size === 0 && this.#gateway === undefined;
  }

  has(name: string): boolean {
    return this.#peersByName.has(name);
  }

  isGateway(name: string): boolean {
    return name === this.#gateway?.nodeInfo.node;
  }

  /** Resolves source names to peers, skipping upstream routes. */
  senders(names: readonly string[]): readonly BlobSender[] {
    return names.flatMap((name) => this.#peersByName.get(name)?.nodeInfo ?? []);
  }

  /** Returns each holder's bytes per ms. Omits gateways and throttled peers, whose rate is not that of the link. */
  speeds(isBackground: boolean): ReadonlyMap<string, number | undefined> {
    const { pools, directory } = this.#deps;
    const comparable = directory
      .reachable()
      .filter((peer) => !peer.isStalled && (!isBackground || pools.limitFrom(peer) === undefined))
      .map(({ nodeInfo }) => nodeInfo.node)
      .filter((node) => this.has(node) && !this.isGateway(node));
    return new Map(comparable.map((node) => [node, pools.currentBytesPerMs(node)]));
  }

  /** Returns the nodes that wrote the manifests that name the blob. */
  async authors(): Promise<readonly Author[]> {
    const { repo, digest } = this.#transfer;
    return repo === undefined ? [] : await this.#deps.reader.blobAuthors(repo, digest);
  }

  /**
   * Searches for holders. The fan-out doubles each round, since the holders found earlier have failed and a working one
   * may be farther away. The first search tries detours only if no direct link leads to a holder.
   */
  async search(round: number): Promise<{ readonly peersLeft: number; readonly isIncomplete: boolean }> {
    const { paths, holderCache, timers } = this.#deps;
    const { repo, digest, ending } = this.#transfer;
    const { peers: nearestFirst, detours } = await blobPaths(this.#deps, repo, digest);
    const peers = this.#transfer.prefersCheapest() ? cheapestFirst(this.#deps, nearestFirst) : nearestFirst;
    const remote = peers.filter(({ nodeInfo }) => nodeInfo.region !== this.#deps.self.region);
    this.#lowestPrice = Math.min(...remote.map((peer) => priceFrom(this.#deps, peer)));
    const isFirst = !this.#hasSearched;
    this.#hasSearched = true;
    let unanswered = 0;
    const onFound: HolderQuery["onFound"] = (member, [blob]) => this.#onHolderFound({ member, blob });
    const onSilent = (peer: ReachablePeer): void => {
      unanswered += 1;
      paths.reportTimeout(peer);
    };
    const fanout = HOLDERS_QUERIED_MAX * 2 ** (round - 1);
    const query = { repo, digests: [digest], peers, fanout, onFound, onSilent } as const;
    const ask = async (some: readonly ReachablePeer[]): Promise<number> =>
      (await findHolders({ ...query, peers: some }, timers, ending)).peersLeft;

    let peersLeft = await (isFirst ? holderCache.find(query, ending) : ask([...peers, ...detours]));
    // If the speculative read is still unused, its peer has not answered. Release its `TransferScheduler` slot.
    this.abandonSpeculativeRead();
    if (isFirst) peersLeft += this.#peersByName.size === 0 ? await ask(detours) : detours.length;
    if (this.#peersByName.size === 0) await searchConnectingPeers(query, this.#deps, ending);
    return { peersLeft, isIncomplete: unanswered > 0 || paths.hasPausedMember([...peers, ...detours]) };
  }

  async nearestAuthor(): Promise<ReachablePeer | undefined> {
    const names = new Set((await this.authors()).map(({ node }) => node));
    return this.#deps.directory.reachable().find(({ nodeInfo, isStalled }) => !isStalled && names.has(nodeInfo.node));
  }

  /** Reads from the manifest's `author` before it confirms that it has the blob. Resolves when the read ends. */
  async startSpeculativeRead(author: ReachablePeer, isWaitedFor: boolean): Promise<void> {
    const { repo, digest, requestIds, ending } = this.#transfer;
    if (ending.aborted || this.#peersByName.size > 0 || !isWaitedFor) return;
    const { pools, isClientPaced } = this.#deps;
    this.#speculative = new SpeculativeRead({ pools, isClientPaced, peer: author, repo, digest, requestIds });
    await this.#speculative.ended;
  }

  abandonSpeculativeRead(): undefined {
    const speculative = this.#speculative;
    this.#speculative = undefined;
    if (speculative !== undefined) this.#transfer.tasks.begin(async () => await speculative.abandon());
  }

  sourceFor(read: SourceRead): Source {
    const { repo, digest } = this.#transfer;
    const peer = this.#peersByName.get(read.node);
    invariant(peer !== undefined, "a machine reads from whom it was told of");
    const isViaGateway = this.isGateway(read.node);
    const speculative = this.#takeSpeculativeRead(read);
    const reading = speculative?.reading ?? new AbortController();
    return {
      from: `peer:${peer.nodeInfo.region}`,
      peer,
      isHolder: true,
      // A read through a gateway takes a slot only there, or two nodes could use up theirs waiting for each other.
      needsSlot: speculative === undefined && !isViaGateway,
      reading,
      open: (priority) => {
        if (speculative !== undefined) return speculative.stream(read.size);
        const isPaced = priority === "background";
        const isPrefetch = this.#transfer.isOnDemand && read.size <= SHORT_READ.bytesMax;
        const wanted = {
          pools: this.#deps.pools,
          isClientPaced: this.#deps.isClientPaced,
          peer,
          repo,
          digest,
          isBackground: isPaced,
          isPrefetch,
          isViaGateway,
          isOnDemand: this.#transfer.isOnDemand,
          requestIds: this.#transfer.requestIds,
          signal: reading.signal,
        };
        // One stream is as slow as its connection, which may have lost a packet while the others are idle.
        const oneStreamBytesMax = isPaced && !isPrefetch ? SPLIT_BYTES_MIN : FIRST_PIECE_BYTES_MIN;
        if (!read.needsOneStream && read.size - read.offset > oneStreamBytesMax && canSplit(wanted)) {
          const { chunks, promote } = readInPieces(wanted, { start: read.offset, end: read.size });
          return { chunks: chunks(), promote, graceMs: 0, isPaced, isSplit: true };
        }
        const graceMs = isViaGateway ? GATEWAY_GRACE_MS[priority] : 0;
        return { chunks: readInOneStream(wanted, read.offset, () => read.size), graceMs, isPaced };
      },
      close: async () => await speculative?.abandon(),
    };
  }

  /** Returns the speculative read if it is the one that `read` asks for, and ends it otherwise. */
  #takeSpeculativeRead({ node, offset }: SourceRead): SpeculativeRead | undefined {
    const speculative = this.#speculative;
    if (speculative?.node !== node || offset !== 0) return this.abandonSpeculativeRead();
    this.#speculative = undefined;
    return speculative;
  }

  #onHolderFound({ member, blob }: HolderFound): void {
    const gateway = this.#gateway;
    if (this.isGateway(pathName(member))) this.#gateway = undefined;
    // The state machine sees the gateway as a near holder: it prefers it, and falls back to other regions.
    const isRemoteRegion = member.nodeInfo.region !== this.#deps.self.region;
    if (isRemoteRegion && gateway !== undefined && !this.#peersByName.has(gateway.nodeInfo.node)) {
      this.#add(gateway, blob.size);
    }
    this.#add(member, blob.size);
  }

  #add(member: ReachablePeer, size: number): void {
    const node = pathName(member);
    this.#peersByName.set(node, member);
    this.#transfer.onFound({
      node,
      isNear: member.relay === undefined && member.nodeInfo.region === this.#deps.self.region,
      size,
      surcharge: Math.max(0, priceFrom(this.#deps, member) - this.#lowestPrice),
      roundTripMs: member.roundTripMs,
      bytesPerMs: this.#deps.pools.currentBytesPerMs(node),
    });
  }
}
