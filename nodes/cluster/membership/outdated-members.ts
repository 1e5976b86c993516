/** Finds members too old for a feature; by default, for replicated documents (the policy, accounts and pins). */

import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { ProtocolFeature } from "../../../shared/cluster/protocol-features.ts";
import { FIRST_PROTOCOL_WITH, supports } from "../../../shared/cluster/protocol-features.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { NodeInfo } from "../../ports/peers.ts";
import type { Membership } from "./membership.ts";
import { formerMembers } from "./other-members.ts";
import type { PeerDirectory } from "./peer-directory.ts";

export type MemberSources = {
  readonly directory: Pick<PeerDirectory, "peers">;
  readonly membership: Pick<Membership, "members" | "membersByAddress">;
};

export type OutdatedMember = {
  /** The node's name; for `unknown`, the seed address at which no node has ever answered. */
  readonly name: string;
  readonly reason: "too-old" | "unknown";
};

/** A protocol feature, or the minimum protocol version that a stored policy requires. */
type Requirement = ProtocolFeature | number;

export function isTooOld(node: Pick<NodeInfo, "protocol">): boolean {
  return !supports(node, "documents");
}

/** Returns the members that do not support `needs`. One that is down is judged by its last known version. */
export function outdatedMembers(
  { directory, membership }: MemberSources,
  needs: Requirement = "documents",
): readonly OutdatedMember[] {
  const protocolMin = typeof needs === "number" ? needs : FIRST_PROTOCOL_WITH[needs];
  const nodes = new Map<NodeId, Pick<NodeInfo, "protocol">>(membership.members().map((one) => [one.node, one]));
  const byAddress = membership.membersByAddress();
  const unknown: OutdatedMember[] = [];
  for (const { nodeInfo, address } of directory.peers()) {
    // Prefer the gossiped version: a handshake may date from before an upgrade.
    if (nodeInfo !== undefined) nodes.getOrInsert(nodeInfo.node, nodeInfo);
    else if (!byAddress.has(address)) unknown.push({ name: address, reason: "unknown" });
  }
  const departed = formerMembers(membership);
  const old = [...nodes].filter(([node, described]) => !departed.has(node) && described.protocol.max < protocolMin);
  return [...old.map(([name]): OutdatedMember => ({ name, reason: "too-old" })), ...unknown];
}

/**
 * `action` is a verb phrase for the error message, such as "drain a node".
 * @throws {RegistryError} `UNSUPPORTED` (409) while a member is outdated.
 */
export function expectNoOutdatedMembers(sources: MemberSources, action: string, needs?: Requirement): void {
  const outdated = outdatedMembers(sources, needs);
  if (outdated.length === 0) return;
  const reasons = outdated.map(({ name, reason }) =>
    reason === "too-old"
      ? `${name} is too old to obey it (upgrade or evict it)`
      : `the version of ${name} is unknown, because it has never answered (start it, or remove it from join)`,
  );
  throw new RegistryError(
    "UNSUPPORTED",
    { outdated, hint: "meridian members lists the versions" },
    { status: 409, message: `cannot ${action}: ${reasons.join("; ")}` },
  );
}
