import type { NodeId, NodeIdentity } from "../../../shared/cluster/identity.ts";
import { isInCluster } from "../../../shared/cluster/member.ts";
import type { Membership } from "./membership.ts";
import type { PeerDirectory } from "./peer-directory.ts";

export type OtherMember = Pick<NodeIdentity, "node" | "region" | "origin">;

/** Returns each other member once, reachable or not. Nodes that left or were evicted are always omitted. */
export function otherMembers(
  directory: Pick<PeerDirectory, "peers">,
  membership: Pick<Membership, "members">,
): readonly OtherMember[] {
  const identified = directory.peers().flatMap(({ nodeInfo }) => nodeInfo ?? []);
  const contacted = new Map<NodeId, OtherMember>(identified.map((nodeInfo) => [nodeInfo.node, nodeInfo]));
  const departed = formerMembers(membership);
  const uncontacted = membership.members().filter(({ node, isSelf }) => !isSelf && !contacted.has(node));
  return [...contacted.values(), ...uncontacted].filter(({ node }) => !departed.has(node));
}

export function formerMembers(membership: Pick<Membership, "members">): ReadonlySet<NodeId> {
  const departed = membership.members().filter(({ status }) => !isInCluster(status));
  return new Set(departed.map(({ node }) => node));
}
