/**
 * The table of all other nodes, with the latest membership update ("news") of each. Of two updates about one node, the
 * higher incarnation wins, and within one incarnation the worse *standing* (alive, suspect, dead or left). Only the
 * node itself raises its incarnation, so two nodes that have received the same updates hold the same table, in whatever
 * order they arrived.
 *
 * In a cluster of three regions or more, a node is declared dead only when accusers from two regions agree. So nodes in
 * a partitioned region cannot declare the rest of the cluster dead: it stays suspect to them, and they replace nobody.
 */
import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import {
  compareUpdates,
  type GossipStatus,
  isEvicted,
  type MemberDescription,
  type MemberStatus,
  type MemberUpdate,
  SELF_EVICTION_FEATURE,
} from "../../../shared/cluster/member.ts";
import { MEMBER_ACCUSERS_MAX, MEMBERS_MAX, PEERS_MAX } from "../../../shared/limits.ts";
import { CONFIRMATIONS, STALL_MS, suspicionMs, TCP_PROBE_PERIOD_MS } from "./suspicion.ts";

const QUORUM_REGIONS = 2;
/**
 * Statuses of nodes that may be dropped from a full table for a live one, in this order. Within a status the oldest
 * goes first, because stale gossip about it is the least likely. A node that left or died announces itself when it
 * returns. One that was evicted while offline may not know, and would be readmitted, so it is dropped last.
 */
const DROP_ORDER = ["left", "dead", "evicted"] as const satisfies readonly MemberStatus[];

/** The local record of another node. Only `MemberTable` changes it. */
export type MemberEntry = {
  readonly node: NodeId;
  description: MemberDescription;
  incarnation: number;
  standing: GossipStatus;
  accusers: readonly NodeId[];
  /** Counts evictions and readmissions, so the node is evicted while it is odd. */
  evictions: number;
  /** When the status last changed. */
  sinceMs: number;
  /** When the suspicion began, shifted by any time for which the local process was paused since. */
  suspectedAtMs: number;
  /** Whether this node has probed the suspect itself, as it does shortly before the deadline. */
  hadFinalProbe: boolean;
  /** When this node next checks whether the suspect's host still accepts connections. */
  nextTcpProbeMs: number;
  /** Whether the host accepted a connection since the suspicion began. */
  isHostUp: boolean;
};

export type MemberView = {
  readonly node: NodeId;
  readonly description: MemberDescription;
  readonly status: MemberStatus;
  readonly incarnation: number;
  readonly sinceMs: number;
};

export class MemberTable {
  readonly #self: { readonly node: NodeId; readonly region: Region };
  readonly #entries = new Map<NodeId, MemberEntry>();
  #all: readonly MemberEntry[] = [];
  /** The suspect nodes, so that checking them costs nothing while there are none. */
  readonly #suspects = new Set<MemberEntry>();
  #regions = 1;
  #members = 1;

  constructor(self: { readonly node: NodeId; readonly region: Region }) {
    this.#self = self;
  }

  get(node: NodeId): MemberEntry | undefined {
    return this.#entries.get(node);
  }

  all(): readonly MemberEntry[] {
    return this.#all;
  }

  get size(): number {
    return this.#entries.size;
  }

  suspects(): Iterable<MemberEntry> {
    return this.#suspects;
  }

  /** Number of members, this node included: all nodes but those that left or were evicted. */
  get members(): number {
    return this.#members;
  }

  hasSpaceFor(news: MemberUpdate): boolean {
    return this.size + 1 < MEMBERS_MAX && (!isMember(news) || this.#members <= PEERS_MAX);
  }

  /** Returns the node to drop from a full table for a live one; `undefined` when all others are live too. */
  nextToDrop(): MemberEntry | undefined {
    // At the member limit only dropping a dead node helps: those that left or were evicted do not count as members.
    const statuses = this.#members > PEERS_MAX ? (["dead"] as const) : DROP_ORDER;
    const candidates = statuses.map((status) => this.#all.filter((entry) => statusOf(entry) === status));
    return candidates
      .find((entries) => entries.length > 0)
      ?.reduce((first, entry) => (entry.sinceMs < first.sinceMs ? entry : first));
  }

  forget(entry: MemberEntry): void {
    this.#entries.delete(entry.node);
    // An evicted node may still be among the suspects.
    this.#suspects.delete(entry);
    this.#recount();
  }

  add(
    node: NodeId,
    description: MemberDescription,
    { incarnation, evictions }: MemberUpdate,
    nowMs: number,
  ): MemberEntry {
    const entry: MemberEntry = {
      node,
      description,
      incarnation,
      standing: "alive",
      accusers: [],
      evictions,
      sinceMs: nowMs,
      suspectedAtMs: nowMs,
      hadFinalProbe: false,
      nextTcpProbeMs: nowMs,
      isHostUp: false,
    };
    this.#entries.set(node, entry);
    this.#recount();
    return entry;
  }

  /** Records a node's own announcement that it is alive. */
  revive(entry: MemberEntry, incarnation: number, description: MemberDescription, nowMs: number): void {
    const isCounted = isMember(entry) && entry.description.region === description.region;
    entry.incarnation = incarnation;
    entry.description = description;
    this.#set(entry, "alive", nowMs);
    if (!isCounted) this.#recount();
  }

  leave(entry: MemberEntry, incarnation: number, nowMs: number, description = entry.description): void {
    entry.description = description;
    entry.incarnation = incarnation;
    this.#set(entry, "left", nowMs);
    this.#recount();
  }

  evict(entry: MemberEntry, evictions: number, nowMs: number): void {
    const before = statusOf(entry);
    entry.evictions = evictions;
    if (statusOf(entry) !== before) entry.sinceMs = nowMs;
    this.#recount();
  }

  /** Records an accusation. @returns whether it is new and worth passing on. */
  accuse(entry: MemberEntry, accuser: NodeId, incarnation: number, nowMs: number): boolean {
    const order = compareUpdates({ incarnation, standing: "suspect" }, entry);
    if (order < 0 || accuser === entry.node) return false;
    if (order > 0) {
      entry.incarnation = incarnation;
      this.#set(entry, "suspect", nowMs);
      entry.accusers = [accuser];
      entry.suspectedAtMs = nowMs;
      entry.hadFinalProbe = false;
      entry.nextTcpProbeMs = nowMs + TCP_PROBE_PERIOD_MS;
      entry.isHostUp = false;
      return true;
    }
    if (entry.accusers.includes(accuser) || !this.#isUseful(entry, accuser)) return false;
    entry.accusers = [...entry.accusers, accuser];
    return true;
  }

  declareDead(entry: MemberEntry, incarnation: number, accusers: readonly NodeId[], nowMs: number): void {
    entry.incarnation = incarnation;
    entry.accusers = accusers;
    this.#set(entry, "dead", nowMs);
  }

  /** Gives a suspect more time, because its host is up: the process may only be paused. */
  markHostUp(node: NodeId): void {
    const entry = this.#entries.get(node);
    if (entry === undefined) return;
    entry.isHostUp = true;
    // Its deadline has moved, so the last probe is still to come.
    entry.hadFinalProbe = false;
  }

  /** Returns when the suspect's time to refute is over. */
  deadlineOf({ accusers, suspectedAtMs, isHostUp }: MemberEntry): number {
    return suspectedAtMs + Math.max(suspicionMs(this.members, accusers.length), isHostUp ? STALL_MS : 0);
  }

  /** Reports whether `accusers` are enough to declare a node dead. */
  hasQuorum(accusers: readonly NodeId[]): boolean {
    // Called for every suspect at every wake, so nothing is allocated.
    const needed = this.#regions > QUORUM_REGIONS ? QUORUM_REGIONS : 1;
    let first: Region | undefined;
    for (const accuser of accusers) {
      const region = this.#regionOf(accuser);
      if (region === undefined || region === first) continue;
      if (first !== undefined || needed === 1) return true;
      first = region;
    }
    return false;
  }

  /** Extends every suspicion by a pause of this node, during which it could receive no refutation. */
  extendSuspicions(byMs: number): void {
    for (const entry of this.#suspects) entry.suspectedAtMs += byMs;
  }

  /** Reports whether another accuser matters: it shortens the timeout, or comes from another region. */
  #isUseful({ accusers }: MemberEntry, accuser: NodeId): boolean {
    if (accusers.length <= CONFIRMATIONS) return true;
    if (accusers.length >= MEMBER_ACCUSERS_MAX) return false;
    const regions = this.#regionsOf(accusers);
    const region = this.#regionOf(accuser);
    return regions.size < QUORUM_REGIONS && region !== undefined && !regions.has(region);
  }

  #regionsOf(accusers: readonly NodeId[]): ReadonlySet<Region> {
    return new Set(accusers.flatMap((accuser) => this.#regionOf(accuser) ?? []));
  }

  /** Returns the region of an accuser; `undefined` when it is not known as a member, and does not count. */
  #regionOf(accuser: NodeId): Region | undefined {
    if (accuser === this.#self.node) return this.#self.region;
    const entry = this.#entries.get(accuser);
    return entry !== undefined && isMember(entry) ? entry.description.region : undefined;
  }

  #set(entry: MemberEntry, standing: GossipStatus, nowMs: number): void {
    const before = statusOf(entry);
    entry.standing = standing;
    if (standing === "suspect") this.#suspects.add(entry);
    else this.#suspects.delete(entry);
    if (standing === "alive" || standing === "left") entry.accusers = [];
    if (statusOf(entry) !== before) entry.sinceMs = nowMs;
  }

  #recount(): void {
    this.#all = [...this.#entries.values()];
    const members = this.#all.filter((entry) => isMember(entry));
    this.#members = members.length + 1;
    this.#regions = new Set([this.#self.region, ...members.map(({ description }) => description.region)]).size;
  }
}

export function statusOf(entry: Pick<MemberEntry, "standing" | "evictions">): MemberStatus {
  return isEvicted(entry) ? "evicted" : entry.standing;
}

/** Like `statusOf`, but a node that has evicted itself by leaving counts as `left`. */
export function listedStatusOf(entry: Pick<MemberUpdate, "standing" | "evictions" | "description">): MemberStatus {
  const hasLeft = entry.standing === "left" && entry.description?.features.includes(SELF_EVICTION_FEATURE) === true;
  return hasLeft ? "left" : statusOf(entry);
}

/** Reports whether the node belongs to the cluster, dead or alive. */
export function isMember(entry: Pick<MemberEntry, "standing" | "evictions">): boolean {
  return !isEvicted(entry) && entry.standing !== "left";
}

export function isLiveMember(entry: Pick<MemberEntry, "standing" | "evictions">): boolean {
  return isMember(entry) && entry.standing !== "dead";
}

export function newsOf(entry: MemberEntry, isDescribed: boolean): MemberUpdate {
  const { node, incarnation, standing, accusers, evictions, description } = entry;
  return { node, incarnation, standing, accusers, evictions, description: isDescribed ? description : undefined };
}

export function viewOf({ node, description, standing, evictions, incarnation, sinceMs }: MemberEntry): MemberView {
  return { node, description, status: listedStatusOf({ standing, evictions, description }), incarnation, sinceMs };
}
