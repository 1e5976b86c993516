import type { NodeIdentity } from "../../../shared/cluster/identity.ts";
import { type OwnerKey, ownersOf } from "../../protocol/placement.ts";
import type { ReachablePeer } from "./peer-directory.ts";

/** Returns the owner among this node and `peers`; `undefined` when the work falls to this node. */
export function owningPeer(
  key: OwnerKey,
  self: Pick<NodeIdentity, "node" | "region">,
  peers: readonly ReachablePeer[],
): ReachablePeer | undefined {
  const [owner] = ownersOf(key, [self, ...peers.map(({ nodeInfo }) => nodeInfo)]);
  return peers.find(({ nodeInfo }) => nodeInfo.node === owner);
}
