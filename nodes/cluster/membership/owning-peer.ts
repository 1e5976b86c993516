import type { NodeIdentity } from "../../../shared/cluster/identity.ts";
import { type OwnerKey, ownersOf } from "../../protocol/placement.ts";
import type { ReachablePeer } from "./peer-directory.ts";

/** Returns the peer responsible for the work identified by `key`; `undefined` when this node is. */
export function owningPeer(
  key: OwnerKey,
  self: Pick<NodeIdentity, "node" | "region">,
  peers: readonly ReachablePeer[],
): ReachablePeer | undefined {
  const [owner] = ownersOf(key, [self, ...peers.map(({ nodeInfo }) => nodeInfo)]);
  return peers.find(({ nodeInfo }) => nodeInfo.node === owner);
}
