/** The search for the holders of blobs that a transfer is to read. */
import { HOLDER_SEARCH_TIMEOUT_MS, HOLDERS_QUERIED_MAX } from "../../../shared/limits.ts";
import type { Timers } from "../../ports/timers.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import { type HolderQuery, type HolderSearch, searchHolders } from "../membership/search-holders.ts";
import { withTimeout } from "../runtime/deadline.ts";
import { Notifier } from "../runtime/notifier.ts";

type SearchDeps = {
  readonly directory: Pick<PeerDirectory, "reachable" | "peers" | "onChanged">;
  readonly timers: Timers;
};

/** Asks the nearest peers first, so that a pull in a large cluster doesn't ask everybody. */
export async function findHolders(query: HolderQuery, timers: Timers, signal: AbortSignal): Promise<HolderSearch> {
  // A blob that a search for many does not find gets a search of its own.
  const withSources = query.digests.length === 1 && query.needsLink !== true;
  const defaults = { fanout: HOLDERS_QUERIED_MAX, timeoutMs: HOLDER_SEARCH_TIMEOUT_MS, withSources };
  return await searchHolders(timers, { ...defaults, ...query }, signal);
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
        const { holders } = await findHolders({ ...query, peers, fanout: peers.length }, timers, deadline);
        if (holders.size > 0) return;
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
