import type { NodeId, NodeIdentity } from "../../../shared/cluster/identity.ts";
import { isInCluster } from "../../../shared/cluster/member.ts";
import type { Membership } from "./membership.ts";
import type { PeerDirectory } from "./peer-directory.ts";

export type OtherMember = Pick<NodeIdentity, "node" | "region" | "origin">;

/**
 * Returns every other member of the cluster once, also those that have not answered since this node started. Nodes that
 * have left or were evicted are not among them, even if they still answer: nothing waits for them.
 */
export function otherMembers(
  directory: Pick<PeerDirectory, "peers">,
  membership: Pick<Membership, "members">,
): readonly OtherMember[] {
  const identified = directory.peers().flatMap(({ nodeInfo }) => nodeInfo ?? []);
  const contacted = new Map<NodeId, OtherMember>(identified.map((nodeInfo) => [nodeInfo.node, nodeInfo]));
  const gone = formerMembers(membership);
  const uncontacted = membership.members().filter(({ node, isSelf }) => !isSelf && !contacted.has(node));
  return [...contacted.values(), ...uncontacted].filter(({ node }) => !gone.has(node));
}

/** Returns the nodes that have left the cluster or were evicted. */
export function formerMembers(membership: Pick<Membership, "members">): ReadonlySet<NodeId> {
  const gone = membership.members().filter(({ status }) => !isInCluster(status));
  return new Set(gone.map(({ node }) => node));
}
