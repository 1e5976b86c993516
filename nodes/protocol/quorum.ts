/**
 * Which nodes must agree to a new immutable tag. Any two sets of nodes that reach a quorum share a node, so at most one
 * side of a partition does, even if the partition divides a region.
 */
import type { NodeId, Region } from "../../shared/cluster/identity.ts";
import { regionsToAgree } from "../../shared/policy/release-rules.ts";
import type { ReplicationRule } from "../../shared/policy/sections/replication.ts";

export type Quorum = {
  /** How many regions must agree; at least a majority of those in `voters`. */
  readonly regions: number;
  /** The members of each allowed region. Dead ones count until they are evicted. */
  readonly voters: ReadonlyMap<Region, readonly NodeId[]>;
};

/** Returns `undefined` if the node that takes the push decides alone: the rule says so, or there is no other. */
export function quorumFor(rule: ReplicationRule, voters: Quorum["voters"]): Quorum | undefined {
  const quorum = { regions: regionsToAgree(rule, voters.size), voters };
  return rule.prefersAvailability || votersOf(quorum).length < 2 ? undefined : quorum;
}

export function isReached(quorum: Quorum, nodes: ReadonlySet<NodeId>): boolean {
  if (regionsAgreeing(quorum, nodes).length < quorum.regions) return false;
  return !needsEveryRegion(quorum) || hasMajority(votersOf(quorum), nodes);
}

export function regionsAgreeing(quorum: Quorum, nodes: ReadonlySet<NodeId>): readonly Region[] {
  const agrees = (members: readonly NodeId[]): boolean =>
    needsEveryRegion(quorum) ? members.some((node) => nodes.has(node)) : hasMajority(members, nodes);
  return [...quorum.voters].flatMap(([region, members]) => (agrees(members) ? region : []));
}

export function votersOf({ voters }: Quorum): readonly NodeId[] {
  return [...voters.values()].flat();
}

/** Returns the two regions, or the two nodes of one region, of which the quorum can do without neither. */
export function pairOf(
  quorum: Quorum,
): { readonly of: "region" | "node"; readonly both: readonly string[] } | undefined {
  if (quorum.voters.size === 2) return { of: "region", both: [...quorum.voters.keys()] };
  return votersOf(quorum).length === 2 ? { of: "node", both: votersOf(quorum) } : undefined;
}

/** Returns, for example, `2 of 3 nodes` for one region, or `2 of 3 regions`, with the condition on nodes if a region has several. */
export function describeQuorum(quorum: Quorum): string {
  const { regions, voters } = quorum;
  const [summary, nodeCount] = [`${regions} of ${voters.size} regions`, votersOf(quorum).length];
  if (voters.size === 1 && regions === 1) return `${Math.floor(nodeCount / 2) + 1} of ${nodeCount} nodes`;
  if (nodeCount === voters.size) return summary;
  return needsEveryRegion(quorum)
    ? `${summary}, with more than half of their ${nodeCount} nodes`
    : `${summary}, each with more than half of its nodes`;
}

/** A majority in each region would then stop all releases while one node of two restarts, so nodes are counted together. */
function needsEveryRegion({ regions, voters }: Quorum): boolean {
  return regions >= voters.size;
}

function hasMajority(members: readonly NodeId[], nodes: ReadonlySet<NodeId>): boolean {
  return 2 * members.filter((node) => nodes.has(node)).length > members.length;
}
