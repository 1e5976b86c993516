import type { Region } from "../../../shared/cluster/identity.ts";
import { HOLDERS_QUERIED_MAX, MISS_PROBE_PEERS } from "../../../shared/limits.ts";

/**
 * Returns the peers to query before answering a client with "not found": the nearest, and all in this region. Behind a
 * load balancer, a client may push a layer to one node and ask another for it. `reachable` is sorted by distance.
 */
export function nearPeers<Peer extends { readonly nodeInfo: { readonly region: Region } }>(
  reachable: readonly Peer[],
  region: Region,
): readonly Peer[] {
  return reachable
    .filter(({ nodeInfo }, index) => index < MISS_PROBE_PEERS || nodeInfo.region === region)
    .slice(0, HOLDERS_QUERIED_MAX);
}
