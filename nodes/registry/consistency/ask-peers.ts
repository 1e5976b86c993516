/**
 * Queries nearby peers for blobs. Manifests are replicated to every node, but a blob that was just uploaded to another
 * node, and that no manifest names yet, is known only there. One round trip to a few peers finds the layers of a client
 * that pushes through several nodes, and keeps a miss cheap. All peers are asked only before a push or a delete would
 * be refused. A peer pins the blobs that it reports against garbage collection, because the caller is about to rely on
 * them.
 */

import type { Region } from "../../../shared/cluster/identity.ts";
import { HOLDERS_QUERIED_MAX, MISS_PROBE_PEERS, MISS_PROBE_TIMEOUT_MS } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { HaveQuery } from "../../cluster/membership/ask-have.ts";
import type { Membership } from "../../cluster/membership/membership.ts";
import { nearPeers } from "../../cluster/membership/near-peers.ts";
import { formerMembers } from "../../cluster/membership/other-members.ts";
import type { ReachablePeer } from "../../cluster/membership/peer-directory.ts";
import { searchHolders } from "../../cluster/membership/search-holders.ts";
import type { SilentMember } from "../../cluster/membership/unanswered.ts";
import type { Paths } from "../../cluster/paths/paths.ts";
import type { Timers } from "../../ports/timers.ts";
import type { Pins } from "../../storage/blobs/pins.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import { BatchedLookups } from "./batched-lookups.ts";

export type RemoteBlob = {
  readonly size: number;
  /** Region of the nearest holder. */
  readonly region: Region;
  /** Whether some holder reports the blob as linked to the repository. */
  readonly isLinked: boolean;
  /** Whether the holders' pins are still valid. They can expire during a process pause, and a purge revokes them. */
  readonly isPinned: (revokedAtMs?: number) => boolean;
};

export type BlobSearch = {
  readonly found: ReadonlyMap<Digest, RemoteBlob>;
  /** The members that may hold what was not found: their call failed, or they are briefly unreachable. */
  readonly unanswered: readonly SilentMember[];
};

export type AskPeersDeps = {
  readonly self: { readonly region: Region };
  readonly paths: Pick<Paths, "reachable" | "absentMembers">;
  readonly membership: Pick<Membership, "members">;
  readonly reader: Pick<MetadataReader, "blobAuthors">;
  readonly pins: Pick<Pins, "remoteMs" | "nowMs">;
  readonly timers: Timers;
};

export class AskPeers {
  readonly #deps: AskPeersDeps;
  readonly #batcher: BatchedLookups;

  constructor(deps: AskPeersDeps) {
    this.#deps = deps;
    this.#batcher = new BatchedLookups(deps.timers);
  }

  /** Returns the blobs among `digests` that the nearest peers report before the timeout. Never rejects. */
  async near(
    repo: RepositoryName,
    digests: readonly Digest[],
    signal: AbortSignal,
  ): Promise<ReadonlyMap<Digest, RemoteBlob>> {
    return await this.#queryAndPin(await this.#selectPeers(repo, digests), repo, digests, signal);
  }

  /** Like `near`, for an unreferenced blob. Batching makes a miss cheaper, and a hit up to one round trip slower. */
  async nearBatched(repo: RepositoryName, digest: Digest, signal: AbortSignal): Promise<RemoteBlob | undefined> {
    const peers = nearPeers(this.#reachable(), this.#deps.self.region);
    const lookups = peers.map(async (peer) =>
      (await this.#batcher.mayHold(peer, digest))
        ? (await this.#queryAndPin([peer], repo, [digest], signal)).get(digest)
        : undefined,
    );
    const found = (await Promise.all(lookups)).filter((answer) => answer !== undefined);
    return found[0] && { ...found[0], isLinked: found.some(({ isLinked }) => isLinked) };
  }

  /**
   * Like `near`, but queries all peers, up to a limit; used before refusing a request. Includes the nearest peers,
   * because those may have changed. Without `repo`, peers report stored blobs regardless of links.
   */
  async everybody(
    repo: RepositoryName | undefined,
    digests: readonly Digest[],
    signal: AbortSignal,
    timeoutMs = MISS_PROBE_TIMEOUT_MS,
  ): Promise<BlobSearch> {
    return await this.#queryAll({ repo, digests, timeoutMs, pinMs: this.#deps.pins.remoteMs }, signal);
  }

  /** Queries all peers without pinning, for a result on which no write relies. */
  async withoutPins(repo: RepositoryName, digests: readonly Digest[], signal: AbortSignal): Promise<BlobSearch> {
    return await this.#queryAll({ repo, digests }, signal);
  }

  async #queryAll(query: HaveQuery, signal: AbortSignal): Promise<BlobSearch> {
    if (query.digests.length === 0) return { found: new Map(), unanswered: [] };
    // Listed before the calls, or a member that returns during them would count as asked.
    const absent = this.#deps.paths.absentMembers();
    const { found, unanswered } = await this.#query(this.#allPeers(), query, signal);
    return { found, unanswered: [...unanswered, ...absent] };
  }

  async #queryAndPin(
    peers: readonly ReachablePeer[],
    repo: RepositoryName,
    digests: readonly Digest[],
    signal: AbortSignal,
  ): Promise<ReadonlyMap<Digest, RemoteBlob>> {
    if (digests.length === 0 || peers.length === 0) return new Map();
    return (await this.#query(peers, { repo, digests, pinMs: this.#deps.pins.remoteMs }, signal)).found;
  }

  async #query(
    peers: readonly ReachablePeer[],
    { timeoutMs = MISS_PROBE_TIMEOUT_MS, ...query }: HaveQuery,
    signal: AbortSignal,
  ): Promise<BlobSearch> {
    const { pins, timers } = this.#deps;
    const queriedMs = pins.nowMs();
    const isPinned = (revokedAtMs = -1): boolean =>
      query.pinMs !== undefined && revokedAtMs < queriedMs && pins.nowMs() < queriedMs + query.pinMs;
    // All peer calls share one deadline, because a client is waiting.
    const deadlineMs = Math.max(timeoutMs, ...peers.map(({ timeoutMsMin }) => timeoutMsMin));
    const { holders, unanswered } = await searchHolders(timers, { ...query, peers, deadlineMs }, signal);
    const found = new Map<Digest, RemoteBlob>();
    for (const [digest, all] of holders) {
      const [{ member, blob }] = all;
      const isLinked = all.some((holder) => holder.blob.isLinked);
      found.set(digest, { size: blob.size, region: member.nodeInfo.region, isLinked, isPinned });
    }
    return { found, unanswered: [...unanswered.keys()].map(({ nodeInfo }) => nodeInfo) };
  }

  /** Selects the nearest peers and, for a single blob, the nodes where manifests that reference it were pushed. */
  async #selectPeers(repo: RepositoryName, digests: readonly Digest[]): Promise<readonly ReachablePeer[]> {
    const reachable = this.#reachable();
    const near = nearPeers(reachable, this.#deps.self.region);
    const [only, ...others] = digests;
    const authors = only === undefined || others.length > 0 ? [] : await this.#deps.reader.blobAuthors(repo, only);
    const likely = new Set<string>(authors.slice(0, MISS_PROBE_PEERS).map(({ node }) => node));
    return reachable.filter((peer) => near.includes(peer) || likely.has(peer.nodeInfo.node));
  }

  #allPeers(): readonly ReachablePeer[] {
    const reachable = this.#reachable();
    const near = nearPeers(reachable, this.#deps.self.region);
    return [...near, ...reachable.filter((peer) => !near.includes(peer)).slice(0, HOLDERS_QUERIED_MAX)];
  }

  /** Excludes departed and evicted nodes. They may still respond, but a push must not depend on their copies. */
  #reachable(): readonly ReachablePeer[] {
    const departed = formerMembers(this.#deps.membership);
    return this.#deps.paths.reachable().filter(({ nodeInfo }) => !departed.has(nodeInfo.node));
  }
}
