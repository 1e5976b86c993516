/**
 * What the members of a cluster know about each other. Status spreads by gossip and changes slowly: it says who belongs
 * to the cluster and who is considered dead. It does not say whether *this* node can reach another at the moment. That
 * is reachability, which each node finds out for itself (`nodes/protocol/reachability/reachability.ts`).
 */
import type { NodeId, NodeIdentity, Origin, Region } from "./identity.ts";

/** In order of precedence: of two claims about one incarnation, the one later in this list wins. */
export const MEMBER_STANDINGS = ["alive", "suspect", "dead", "left"] as const;
export type MemberStanding = (typeof MEMBER_STANDINGS)[number];

export const MEMBER_STATUSES = [...MEMBER_STANDINGS, "evicted"] as const;

/**
 * - `alive`: answers, or nobody has claimed otherwise.
 * - `suspect`: did not answer some node, and may still refute the suspicion. Treat it as alive.
 * - `dead`: accused from two regions and silent since. It is expected to come back, and still belongs to the cluster.
 * - `left`: left the cluster in good order.
 * - `evicted`: given up by an operator.
 */
export type MemberStatus = (typeof MEMBER_STATUSES)[number];

/**
 * Reports whether the node may still write, so that others wait for what it wrote. They wait for dead nodes as well,
 * because nobody knows what those wrote last.
 */
export function isOfCluster(status: MemberStatus): boolean {
  return status !== "left" && status !== "evicted";
}

/** Reports whether the node is thought to run, so that others talk to it. */
export function isBelievedAlive(status: MemberStatus): boolean {
  return status === "alive" || status === "suspect";
}

/**
 * `full`: keeps and serves everything that policy asks for; `cache`: metadata, and layers only while in use; `witness`:
 * votes, and holds no layers.
 */
export const MEMBER_ROLES = ["full", "cache", "witness"] as const;
export type MemberRole = (typeof MEMBER_ROLES)[number];

/** Properties of a node that its operator sets, for those who choose between nodes. */
export type MemberLabels = {
  /** Failure domain: nodes of one zone fail together. Empty when not set. */
  readonly zone: string;
  readonly role: MemberRole;
  /** Room for layers; `undefined` when not set. */
  readonly capacityBytes: number | undefined;
  /** Cost of traffic out of the node, in the operator's own words; empty when not set. */
  readonly costClass: string;
};

/** What a node says about itself. It changes only together with the incarnation. */
export type MemberDescription = {
  readonly region: Region;
  readonly origin: Origin;
  readonly boot: number;
  /** Names this start; see `NodeIdentity`. */
  readonly nonce: string;
  readonly protocol: { readonly min: number; readonly max: number };
  readonly advertise: { readonly registry: string; readonly peer: string };
  readonly version: string;
  readonly labels: MemberLabels;
  /** Capabilities of the node's software beyond its protocol version. */
  readonly features: readonly string[];
};

/** What one node tells another about a third, or about itself. */
export type MemberNews = {
  readonly node: NodeId;
  /** Version of what the node says about itself; only the node itself raises it. */
  readonly incarnation: number;
  readonly standing: MemberStanding;
  /** Nodes that got no answer from it; with `suspect` and `dead`. */
  readonly accusers: readonly NodeId[];
  /**
   * Counts the evictions and admissions by operators: an odd number means evicted. The higher number wins, whatever the
   * incarnation.
   */
  readonly evictions: number;
  /** Left out where the receiver is likely to have it. */
  readonly description: MemberDescription | undefined;
};

/** One node of the cluster, this one included, as it was when the list was made. */
export type ClusterMember = NodeIdentity & {
  /** `host:port` of its peer listener, as last announced. It does not identify the node, which may move. */
  readonly address: string;
  /** URL of its registry, as last announced. */
  readonly registry: string;
  readonly isSelf: boolean;
  readonly status: MemberStatus;
  /** What the node says about itself with a higher incarnation replaces everything that was said with a lower one. */
  readonly incarnation: number;
  readonly labels: MemberLabels;
  readonly protocol: { readonly min: number; readonly max: number };
  readonly features: readonly string[];
  /** When this node learnt of the status, on its monotonic clock. */
  readonly sinceMs: number;
};

export function isEvicted({ evictions }: Pick<MemberNews, "evictions">): boolean {
  return evictions % 2 === 1;
}

/** Counters rise by one at a time, and by a few at a start. No honest one gets this high, so no clock is asked. */
const COUNTED_HONESTLY_MAX = 2 ** 32;

/**
 * Reports whether the counters in `news` may be believed at `wallMs`. A false claim is refuted with a higher number, so
 * there must always be a higher one that others believe. The limit therefore rises by one each millisecond. With a
 * fixed limit, a liar would name the limit itself; with one above the last known number, it would climb in steps until
 * the victim no longer believes what it has to refute. Where clocks differ, a refutation is late by as much.
 */
export function isCredible({ incarnation, evictions }: MemberNews, wallMs: number): boolean {
  return Math.max(incarnation, evictions) <= Math.max(COUNTED_HONESTLY_MAX, wallMs);
}

/** Returns a number below 0 when `left` is older news of the node than `right`, and 0 when neither is newer. */
export function compareNews(
  left: Pick<MemberNews, "incarnation" | "standing">,
  right: Pick<MemberNews, "incarnation" | "standing">,
): number {
  if (left.incarnation !== right.incarnation) return left.incarnation - right.incarnation;
  return MEMBER_STANDINGS.indexOf(left.standing) - MEMBER_STANDINGS.indexOf(right.standing);
}

/** Among the features of a member that has `readOnly: true`. */
export const READ_ONLY_FEATURE = "read-only";
