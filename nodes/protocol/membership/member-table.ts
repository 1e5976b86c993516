/**
 * The table of all other nodes, with the latest membership update ("news") of each. Of two updates about one node, the
 * higher incarnation wins, and within one incarnation the worse standing. Only the node itself raises its incarnation,
 * so two nodes that have received the same updates hold the same table, in whatever order they arrived.
 *
 * In a cluster of three regions or more, a node is declared dead only when accusers from two regions agree. So nodes in
 * a partitioned region cannot declare the rest of the cluster dead: it stays suspect to them, and they replace nobody.
 */
import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import {
  compareUpdates,
  isEvicted,
  type MemberDescription,
  type MemberStanding,
  type MemberStatus,
  type MemberUpdate,
} from "../../../shared/cluster/member.ts";
import { MEMBER_ACCUSERS_MAX, MEMBERS_MAX, PEERS_MAX } from "../../../shared/limits.ts";
import { CONFIRMATIONS, STALL_MS, suspicionMs, TCP_PROBE_PERIOD_MS } from "./suspicion.ts";

const REGIONS_THAT_ACCUSE = 2;
/**
 * Statuses of nodes that may be dropped from a full table for a live one, in this order. Within a status the oldest
 * goes first, because stale gossip about it is the least likely. A node that left or died announces itself when it
 * returns. One that was evicted while offline may not know, and would be readmitted, so it is dropped last.
 */
const FORGOTTEN = ["left", "dead", "evicted"] as const satisfies readonly MemberStatus[];

/** The local record of another node. Only `MemberTable` changes it. */
export type Subject = {
  readonly node: NodeId;
  description: MemberDescription;
  incarnation: number;
  standing: MemberStanding;
  accusers: readonly NodeId[];
  evictions: number;
  /** When the status last changed. */
  sinceMs: number;
  /** When the suspicion began, plus the pauses of this node since then. */
  suspectedAtMs: number;
  /** Whether this node has probed the suspect itself, as it does shortly before the deadline. */
  isAskedLast: boolean;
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
  readonly #subjects = new Map<NodeId, Subject>();
  #all: readonly Subject[] = [];
  /** The suspect nodes, so that checking them costs nothing while there are none. */
  readonly #suspects = new Set<Subject>();
  #regions = 1;
  #members = 1;

  constructor(self: { readonly node: NodeId; readonly region: Region }) {
    this.#self = self;
  }

  get(node: NodeId): Subject | undefined {
    return this.#subjects.get(node);
  }

  all(): readonly Subject[] {
    return this.#all;
  }

  get size(): number {
    return this.#subjects.size;
  }

  suspects(): Iterable<Subject> {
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
  nextForgotten(): Subject | undefined {
    // When there are too many members, only the dead can go: nodes that left or were evicted are not counted.
    const statuses = this.#members > PEERS_MAX ? (["dead"] as const) : FORGOTTEN;
    const gone = statuses.map((status) => this.#all.filter((subject) => statusOf(subject) === status));
    return gone
      .find((subjects) => subjects.length > 0)
      ?.reduce((first, subject) => (subject.sinceMs < first.sinceMs ? subject : first));
  }

  forget(subject: Subject): void {
    this.#subjects.delete(subject.node);
    // An evicted node may still be among the suspects.
    this.#suspects.delete(subject);
    this.#recount();
  }

  add(node: NodeId, description: MemberDescription, { incarnation, evictions }: MemberUpdate, nowMs: number): Subject {
    const subject: Subject = {
      node,
      description,
      incarnation,
      standing: "alive",
      accusers: [],
      evictions,
      sinceMs: nowMs,
      suspectedAtMs: nowMs,
      isAskedLast: false,
      nextTcpProbeMs: nowMs,
      isHostUp: false,
    };
    this.#subjects.set(node, subject);
    this.#recount();
    return subject;
  }

  /** Records a node's own announcement that it is alive. */
  revive(subject: Subject, incarnation: number, description: MemberDescription, nowMs: number): void {
    const isCounted = isMember(subject) && subject.description.region === description.region;
    subject.incarnation = incarnation;
    subject.description = description;
    this.#set(subject, "alive", nowMs);
    if (!isCounted) this.#recount();
  }

  leave(subject: Subject, incarnation: number, nowMs: number, description = subject.description): void {
    subject.description = description;
    subject.incarnation = incarnation;
    this.#set(subject, "left", nowMs);
    this.#recount();
  }

  evict(subject: Subject, evictions: number, nowMs: number): void {
    const before = statusOf(subject);
    subject.evictions = evictions;
    if (statusOf(subject) !== before) subject.sinceMs = nowMs;
    this.#recount();
  }

  /** Records an accusation. @returns whether it is new and worth passing on. */
  accuse(subject: Subject, accuser: NodeId, incarnation: number, nowMs: number): boolean {
    const order = compareUpdates({ incarnation, standing: "suspect" }, subject);
    if (order < 0 || accuser === subject.node) return false;
    if (order > 0) {
      subject.incarnation = incarnation;
      this.#set(subject, "suspect", nowMs);
      subject.accusers = [accuser];
      subject.suspectedAtMs = nowMs;
      subject.isAskedLast = false;
      subject.nextTcpProbeMs = nowMs + TCP_PROBE_PERIOD_MS;
      subject.isHostUp = false;
      return true;
    }
    if (subject.accusers.includes(accuser) || !this.#isUseful(subject, accuser)) return false;
    subject.accusers = [...subject.accusers, accuser];
    return true;
  }

  declareDead(subject: Subject, incarnation: number, accusers: readonly NodeId[], nowMs: number): void {
    subject.incarnation = incarnation;
    subject.accusers = accusers;
    this.#set(subject, "dead", nowMs);
  }

  /** Gives a suspect more time, because its host is up: the process may only be paused. */
  spare(node: NodeId): void {
    const subject = this.#subjects.get(node);
    if (subject === undefined) return;
    subject.isHostUp = true;
    // Its deadline has moved, so the last probe is still to come.
    subject.isAskedLast = false;
  }

  /** Returns when the suspect's time to refute is over. */
  deadlineOf({ accusers, suspectedAtMs, isHostUp }: Subject): number {
    return suspectedAtMs + Math.max(suspicionMs(this.members, accusers.length), isHostUp ? STALL_MS : 0);
  }

  /** Reports whether `accusers` are enough to declare a node dead. */
  areEnough(accusers: readonly NodeId[]): boolean {
    // Called for every suspect at every wake, so nothing is allocated.
    const needed = this.#regions > REGIONS_THAT_ACCUSE ? REGIONS_THAT_ACCUSE : 1;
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
    for (const subject of this.#suspects) subject.suspectedAtMs += byMs;
  }

  /**
   * Reports whether another accuser makes a difference: the timeout can still shrink, or it comes from another region.
   */
  #isUseful({ accusers }: Subject, accuser: NodeId): boolean {
    if (accusers.length <= CONFIRMATIONS) return true;
    if (accusers.length >= MEMBER_ACCUSERS_MAX) return false;
    const regions = this.#regionsOf(accusers);
    const region = this.#regionOf(accuser);
    return regions.size < REGIONS_THAT_ACCUSE && region !== undefined && !regions.has(region);
  }

  #regionsOf(accusers: readonly NodeId[]): ReadonlySet<Region> {
    return new Set(accusers.flatMap((accuser) => this.#regionOf(accuser) ?? []));
  }

  /** Returns the region of an accuser; `undefined` when it is not known as a member, and does not count. */
  #regionOf(accuser: NodeId): Region | undefined {
    if (accuser === this.#self.node) return this.#self.region;
    const subject = this.#subjects.get(accuser);
    return subject !== undefined && isMember(subject) ? subject.description.region : undefined;
  }

  #set(subject: Subject, standing: MemberStanding, nowMs: number): void {
    const before = statusOf(subject);
    subject.standing = standing;
    if (standing === "suspect") this.#suspects.add(subject);
    else this.#suspects.delete(subject);
    if (standing === "alive" || standing === "left") subject.accusers = [];
    if (statusOf(subject) !== before) subject.sinceMs = nowMs;
  }

  #recount(): void {
    this.#all = [...this.#subjects.values()];
    const members = this.#all.filter((subject) => isMember(subject));
    this.#members = members.length + 1;
    this.#regions = new Set([this.#self.region, ...members.map(({ description }) => description.region)]).size;
  }
}

export function statusOf(subject: Pick<Subject, "standing" | "evictions">): MemberStatus {
  return isEvicted(subject) ? "evicted" : subject.standing;
}

/** Reports whether the node belongs to the cluster, dead or alive. */
export function isMember(subject: Pick<Subject, "standing" | "evictions">): boolean {
  return !isEvicted(subject) && subject.standing !== "left";
}

export function isTalkedTo(subject: Pick<Subject, "standing" | "evictions">): boolean {
  return isMember(subject) && subject.standing !== "dead";
}

export function newsOf(subject: Subject, isDescribed: boolean): MemberUpdate {
  const { node, incarnation, standing, accusers, evictions, description } = subject;
  return { node, incarnation, standing, accusers, evictions, description: isDescribed ? description : undefined };
}

export function viewOf({ node, description, standing, evictions, incarnation, sinceMs }: Subject): MemberView {
  return { node, description, status: statusOf({ standing, evictions }), incarnation, sinceMs };
}
