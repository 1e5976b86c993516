/** The search for the holders of blobs. A peer's failure never makes it reject. */
import { HOLDER_SEARCH_TIMEOUT_MS, HOLDERS_QUERIED_MAX, LATE_ANSWER_MS_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { BlobFound } from "../../ports/peers.ts";
import type { Timers } from "../../ports/timers.ts";
import { queryBlobs } from "../membership/ask-have.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { waitAtMost, withTimeout } from "../runtime/deadline.ts";
import { Notifier } from "../runtime/notifier.ts";

export type HolderFound = { readonly member: ReachablePeer; readonly blob: BlobFound };

type SearchDeps = {
  readonly directory: Pick<PeerDirectory, "reachable" | "peers" | "onChanged">;
  readonly timers: Timers;
};

export type HolderQuery = {
  readonly repo?: RepositoryName | undefined;
  readonly digests: readonly Digest[];
  /** The peers to ask, in order. */
  readonly peers: readonly ReachablePeer[];
  readonly fanout?: number;
  readonly timeoutMs?: number;
  /** Whether only a peer at which `repo` links the blob counts as a holder. */
  readonly needsLink?: boolean;
  /** Called for each peer that reports blobs, including blobs for which a holder was already found. */
  readonly onFound?: (member: ReachablePeer, blobs: readonly [BlobFound, ...BlobFound[]]) => void;
  /**
   * Called for each peer that times out or cannot be reached, and so may hold anything. With this callback, a late
   * answer still reaches `onFound` after the search has resolved, until its signal aborts.
   */
  readonly onUnanswered?: (member: ReachablePeer) => void;
};

type SearchResult = {
  /** The first answer for each blob that has a holder. */
  readonly found: ReadonlyMap<Digest, BlobFound>;
  /** The number of peers that were not asked. */
  readonly peersLeft: number;
};

/**
 * Asks the nearest peers in parallel, and the next group only for the blobs that none of these holds, so that a pull in
 * a large cluster doesn't ask everybody. Resolves when all that were asked have answered or timed out.
 */
export async function findHolders(query: HolderQuery, timers: Timers, signal: AbortSignal): Promise<SearchResult> {
  const {
    repo,
    fanout = HOLDERS_QUERIED_MAX,
    needsLink = false,
    timeoutMs = HOLDER_SEARCH_TIMEOUT_MS,
    onFound,
    onUnanswered,
  } = query;
  const peers = [...query.peers];
  const missing = new Set(query.digests);
  const found = new Map<Digest, BlobFound>();
  const queryPeer = async (member: ReachablePeer): Promise<"answered" | undefined> => {
    const asked = new Set(missing);
    const request = {
      repo,
      digests: [...asked],
      // A blob that a search for many does not find gets a search of its own.
      withSources: query.digests.length === 1 && !needsLink,
      timeoutMs: onUnanswered === undefined ? timeoutMs : LATE_ANSWER_MS_MAX,
    };
    const answer = await queryBlobs(timers, member, request, signal);
    const matches = answer.found.filter(({ digest, isLinked }) => asked.delete(digest) && (isLinked || !needsLink));
    const [first, ...others] = matches;
    if (first !== undefined && !signal.aborted) {
      for (const blob of matches) if (missing.delete(blob.digest)) found.set(blob.digest, blob);
      onFound?.(member, [first, ...others]);
    }
    return answer.failure?.reason === "late" || answer.failure?.reason === "unreachable" ? undefined : "answered";
  };
  const awaitPeer = async (member: ReachablePeer): Promise<void> => {
    const outcome = await waitAtMost(timers, Math.max(timeoutMs, member.timeoutMsMin), queryPeer(member));
    if (outcome === undefined) onUnanswered?.(member);
  };
  while (peers.length > 0 && missing.size > 0 && !signal.aborted) {
    await Promise.all(peers.splice(0, fanout).map(awaitPeer));
  }
  return { found, peersLeft: peers.length };
}

/**
 * Continues after `findHolders` with the peers that are still in their first handshake, each as soon as it has
 * completed it. A node can be ready, and know of an image, before it has connected to the holder of its layers.
 * Resolves when a holder is found, no handshake is pending, or the search times out.
 */
export async function searchConnectingPeers(
  query: HolderQuery,
  { directory, timers }: SearchDeps,
  signal: AbortSignal,
): Promise<void> {
  const asked = new Set(query.peers.map(({ nodeInfo }) => nodeInfo.node));
  const changed = new Notifier();
  const search = async (deadline: AbortSignal): Promise<void> => {
    while (!deadline.aborted) {
      const peers = directory.reachable().filter(({ nodeInfo }) => !asked.has(nodeInfo.node));
      for (const { nodeInfo } of peers) asked.add(nodeInfo.node);
      if (peers.length > 0) {
        const { found } = await findHolders({ ...query, peers, fanout: peers.length }, timers, deadline);
        if (found.size > 0) return;
        continue;
      }
      if (directory.peers().every(({ reachability }) => reachability !== "connecting")) return;
      await changed.next(deadline);
    }
  };
  const stopListening = directory.onChanged(() => changed.notify());
  try {
    await withTimeout(timers, HOLDER_SEARCH_TIMEOUT_MS, search, signal);
  } finally {
    stopListening();
  }
}
