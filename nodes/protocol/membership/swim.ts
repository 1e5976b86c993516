/**
 * Decides who belongs to the cluster, and which of them are alive: SWIM with Lifeguard, tuned for a WAN (`suspicion.ts`
 * has the parameters).
 *
 * Every two seconds a node probes one other, in an order shuffled again each round. One that does not answer is probed
 * through three others, each of another region, because the fault may be in the link between the two. If it does not
 * answer them either, it is suspect: all nodes are notified, the suspect first, and it has time to refute with a higher
 * incarnation before it is declared dead. A membership update ("news") goes to three other nodes at once and to three
 * more every 200 ms, a dozen in all, and is piggybacked on probes and their answers. Every half minute two nodes
 * compare a digest of their member lists, so that no update is lost.
 *
 * `own-status.ts` holds this node's own state, `member-table.ts` that of the others, and `probes.ts` the probes in
 * progress.
 *
 * A node that was paused wakes to find that all its deadlines have passed, and has not yet read any of the answers. So
 * it extends every deadline by as much as it woke late.
 *
 * What it does not decide: which link is used (`reachability.ts`), and which nodes are removed. Only an operator evicts
 * a node. Evictions and readmissions are counted, and the higher count overrides all gossip. A dead or departed node is
 * remembered until a live one needs its slot (`member-table.ts`).
 *
 * Rejected: agreement on the list by Raft or Rapid, which needs a majority across regions to say that a node is gone;
 * partial views, which pay only beyond a thousand nodes. Sources: as in `suspicion.ts`; hashicorp's memberlist, for the
 * nack, for the rule that a death learned by comparing is only a suspicion, and for what not to do over a WAN.
 */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { compareUpdates, isEvicted, type MemberStatus, type MemberUpdate } from "../../../shared/cluster/member.ts";
import { digestOfMembers } from "../../../shared/cluster/member-updates.ts";
import { unreachable } from "../../../shared/invariant.ts";
import { UPDATES_PER_MESSAGE_MAX } from "../../../shared/limits.ts";
import type { Machine } from "../machine.ts";
import { SeededRandom } from "../seeded-random.ts";
import { Gossip } from "./gossip.ts";
import {
  isLiveMember,
  type MemberEntry,
  MemberTable,
  type MemberView,
  newsOf,
  statusOf,
  viewOf,
} from "./member-table.ts";
import { OwnStatus, type SwimSelf } from "./own-status.ts";
import { Probes } from "./probes.ts";
import { comparePeriodMs, LocalHealth, PROBE_PERIOD_MS, STALL_MS, TCP_PROBE_PERIOD_MS } from "./suspicion.ts";
import type { SwimEffect, SwimInput } from "./swim-io.ts";

/** A timer that fires later than this indicates that the process was paused. */
const PAUSE_THRESHOLD_MS = 100;
/** Maximum timer interval while a node is suspect, so that pauses of this process are detected. */
const HEARTBEAT_MS = 500;
/**
 * Maximum number of updates in a message for them to be gossiped on. A longer list comes from a healed partition or a
 * new node, and the others get it by comparing member lists.
 */
const FORWARDED_UPDATES_MAX = UPDATES_PER_MESSAGE_MAX;

export class Swim implements Machine<SwimInput, SwimEffect> {
  readonly #own: OwnStatus;
  readonly #table: MemberTable;
  readonly #probes: Probes;
  readonly #gossip: Gossip;
  readonly #health = new LocalHealth();
  readonly #random: SeededRandom;
  #hasCompared = false;
  #probeOrder: NodeId[] = [];
  #nextProbeMs: number;
  #nextCompareMs: number;
  #wakeAtMs: number | undefined;
  #digest: Uint8Array | undefined;
  /** Nodes whose entries the current step has changed. */
  #changedNodes: NodeId[] = [];
  #effects: SwimEffect[] = [];

  /** `retained` is the member list persisted before the last shutdown; `seed` is 32 random bits. */
  constructor(self: SwimSelf, retained: readonly MemberUpdate[], seed: number, nowMs: number) {
    const { region } = self.description;
    this.#own = new OwnStatus(self, this.#health, nowMs);
    this.#table = new MemberTable({ node: self.node, region });
    this.#random = new SeededRandom(seed);
    this.#gossip = new Gossip(this.#table, this.#own, this.#random);
    this.#probes = new Probes(this.#table, this.#health, this.#random, region);
    this.#nextProbeMs = nowMs + PROBE_PERIOD_MS * this.#random.fraction();
    this.#nextCompareMs = nowMs + comparePeriodMs(retained.length + 1) * this.#random.fraction();
    for (const news of retained) this.#restore(news, nowMs);
    this.#gossip.spread(self.node);
  }

  /** Returns all known nodes, this one first. */
  members(): readonly MemberView[] {
    return [this.#own.view(), ...this.#table.all().map((entry) => viewOf(entry))];
  }

  member(node: NodeId): MemberView | undefined {
    const entry = this.#table.get(node);
    return entry === undefined ? undefined : viewOf(entry);
  }

  /** The full member list, to send to a peer or to store. */
  fullState(): readonly MemberUpdate[] {
    return [this.#own.news(), ...this.#table.all().map((entry) => newsOf(entry, true))];
  }

  updateFor(node: NodeId): MemberUpdate | undefined {
    if (node === this.#own.node) return this.#own.news();
    const entry = this.#table.get(node);
    return entry === undefined ? undefined : newsOf(entry, true);
  }

  /** Returns a 16-byte hash of the member list, without nodes that have left, which a peer may have forgotten. */
  digest(): Uint8Array {
    this.#digest ??= digestOfMembers(this.fullState().filter((news) => statusOf(news) !== "left"));
    return this.#digest;
  }

  get healthScore(): number {
    return this.#health.score;
  }

  step(input: SwimInput): readonly SwimEffect[] {
    this.#effects = [];
    this.#changedNodes = [];
    this.#noticePause(input.nowMs);
    this.#handle(input);
    if (this.#changedNodes.length > 0) this.#emit(...this.#gossip.broadcast(new Set(this.#changedNodes), input.nowMs));
    this.#scheduleWake(input.nowMs);
    return this.#effects;
  }

  #handle(input: SwimInput): void {
    const { nowMs } = input;
    switch (input.kind) {
      case "woke":
        return this.#onWake(nowMs);
      case "answered": {
        this.#probes.onAnswered(input.probeNumber, input.roundTripMs);
        return this.#learn(input, nowMs);
      }
      case "failed":
        return this.#onProbeResult(this.#probes.onFailed(input.probeNumber, nowMs), nowMs);
      case "helped":
        return this.#onProbeResult(this.#probes.onHelperReply(input.probeNumber, input.isReached), nowMs);
      case "probed":
        this.#learn(input, nowMs);
        return this.#emit({ kind: "reply", callNumber: input.callNumber, news: this.#gossip.newsFor(input.by) });
      case "gossip-received":
        return this.#learn(input, nowMs);
      case "compared":
        this.#hasCompared = true;
        if (input.news === undefined) return;
        this.#learn({ by: input.by, news: input.news, isList: true }, nowMs);
        return this.#sendMissing(input.by, input.news);
      case "opened":
        return this.#table.markHostUp(input.node);
      case "connected":
        return this.#onConnected(input);
      case "lost":
        return this.#onLinkLost(input.node, nowMs);
      case "reserved":
        return this.#emitOwn(this.#own.onReserved(input.upto));
      case "decided":
        return this.#setEvicted(input.node, input.isEvicted, nowMs);
      case "renamed":
        return this.#emitOwn(this.#own.setDescription(input.description));
      case "rejoin":
        return this.#emitOwn(this.#own.rejoin(input.evictions));
      case "leave":
        this.#own.leave(input.evictions);
        this.#digest = undefined;
        this.#changedNodes.push(this.#own.node);
        return;
      default:
        unreachable(input);
    }
  }

  /** Extends all deadlines after a pause. The first input after it may be a message as well as the overdue wake. */
  #noticePause(nowMs: number): void {
    const lateMs = nowMs - (this.#wakeAtMs ?? nowMs);
    if (lateMs <= PAUSE_THRESHOLD_MS) return;
    this.#wakeAtMs = undefined;
    this.#health.adjust(1);
    this.#probes.extend(lateMs);
    // Adds more than the pause itself: messages that arrived meanwhile are still unread, and may be refutations.
    this.#table.extendSuspicions(lateMs + Math.min(lateMs, PROBE_PERIOD_MS));
  }

  #onWake(nowMs: number): void {
    this.#wakeAtMs = undefined;
    this.#onProbeResult(this.#probes.due(nowMs), nowMs);
    for (const suspect of this.#table.suspects()) {
      this.#tcpProbeWhenDue(suspect, nowMs);
      this.#finalProbeWhenDue(suspect, nowMs);
      this.#declareDeadWhenDue(suspect, nowMs);
    }
    if (nowMs >= this.#nextProbeMs) this.#probeNext(nowMs);
    if (nowMs >= this.#nextCompareMs) this.#compareWithAny(nowMs);
    if (nowMs >= this.#gossip.nextMs) this.#emit(...this.#gossip.round(nowMs));
  }

  #probeNext(nowMs: number): void {
    this.#nextProbeMs = nowMs + this.#health.scale(PROBE_PERIOD_MS);
    if (this.#own.hasLeft) return;
    for (let rounds = 0; rounds < 2; rounds += 1) {
      while (this.#probeOrder.length > 0) {
        const node = this.#probeOrder.pop();
        const entry = node === undefined ? undefined : this.#table.get(node);
        if (entry === undefined || !isLiveMember(entry) || this.#probes.isRunning(entry.node)) continue;
        return this.#probe(entry, nowMs);
      }
      const live = this.#table.all().filter((entry) => isLiveMember(entry));
      this.#probeOrder = [...this.#random.shuffled(live.map(({ node }) => node))];
    }
  }

  #probe(entry: MemberEntry, nowMs: number): void {
    this.#emit(this.#probes.begin(entry, this.#gossip.newsFor(entry.node), nowMs));
  }

  /** Emits the effects of a probe, and accuses every node that it did not reach. */
  #onProbeResult({ effects, silent }: ReturnType<Probes["due"]>, nowMs: number): void {
    this.#emit(...effects);
    for (const node of silent) {
      const entry = this.#table.get(node);
      if (entry !== undefined && isLiveMember(entry)) {
        this.#accuse(entry, [this.#own.node], entry.incarnation, nowMs);
      }
    }
  }

  #accuse(entry: MemberEntry, accusers: readonly NodeId[], incarnation: number, nowMs: number): void {
    const from = statusOf(entry);
    const isNews = accusers.filter((accuser) => this.#table.accuse(entry, accuser, incarnation, nowMs)).length > 0;
    if (!isNews) return;
    this.#emitChange(entry, from);
    this.#declareDeadWhenDue(entry, nowMs);
  }

  #declareDeadWhenDue(entry: MemberEntry, nowMs: number): void {
    const { standing, accusers, incarnation } = entry;
    const isDue = standing === "suspect" && nowMs >= this.#table.deadlineOf(entry);
    if (!isDue || !this.#table.hasQuorum(accusers)) return;
    this.#declareDead(entry, incarnation, accusers, nowMs);
  }

  /**
   * Checks once more before the suspicion times out, because gossip misses one node in a hundred thousand: probes
   * the suspect itself, and repeats the accusation to three others, which reply if they have a refutation.
   */
  #finalProbeWhenDue(suspect: MemberEntry, nowMs: number): void {
    if (suspect.hadFinalProbe || nowMs < this.#table.deadlineOf(suspect) - PROBE_PERIOD_MS) return;
    suspect.hadFinalProbe = true;
    this.#emit(...this.#gossip.sendOnce([newsOf(suspect, false)], nowMs));
    if (!this.#probes.isRunning(suspect.node) && !isEvicted(suspect)) this.#probe(suspect, nowMs);
  }

  #tcpProbeWhenDue(suspect: MemberEntry, nowMs: number): void {
    if (nowMs < tcpProbeDueMs(suspect, nowMs)) return;
    suspect.nextTcpProbeMs = nowMs + TCP_PROBE_PERIOD_MS;
    this.#emit({ kind: "tcpProbe", target: suspect.node });
  }

  #declareDead(entry: MemberEntry, incarnation: number, accusers: readonly NodeId[], nowMs: number): void {
    const from = statusOf(entry);
    this.#table.declareDead(entry, incarnation, accusers, nowMs);
    this.#emitChange(entry, from);
  }

  #learn({ by, news, isList = false }: ReceivedGossip, nowMs: number): void {
    const changedBefore = this.#changedNodes.length;
    for (const one of news) this.#learnOne(one, isList, nowMs);
    if (!isList) this.#sendRefutations(by, news);
    // This node's own refutation is spread, however much news came with the accusation.
    if (news.length <= FORWARDED_UPDATES_MAX) return;
    const own = this.#changedNodes.slice(changedBefore).filter((node) => node === this.#own.node);
    this.#changedNodes = [...this.#changedNodes.slice(0, changedBefore), ...own];
  }

  /** Sends `by` each refutation that it has missed, as its stale accusations show. */
  #sendRefutations(by: NodeId, received: readonly MemberUpdate[]): void {
    const refuted: MemberUpdate[] = [];
    for (const { node, incarnation, standing } of received) {
      const known = standing === "alive" ? undefined : this.updateFor(node);
      if (known !== undefined && known.incarnation > incarnation) refuted.push(known);
    }
    if (refuted.length > 0) this.#emit({ kind: "gossip", target: by, news: refuted });
  }

  #learnOne(news: MemberUpdate, isList: boolean, nowMs: number): void {
    if (news.node === this.#own.node) return this.#emitOwn(this.#own.onGossip(news, nowMs));
    const entry = this.#table.get(news.node) ?? this.#addMember(news, nowMs);
    if (entry === undefined) return;
    if (news.evictions > entry.evictions) {
      const from = statusOf(entry);
      this.#table.evict(entry, news.evictions, nowMs);
      this.#emitChange(entry, from);
      this.#notifyOfEviction(entry);
    }
    const { incarnation, standing, accusers, description } = news;
    if (incarnation < entry.incarnation) return;
    const from = statusOf(entry);
    switch (standing) {
      case "alive":
        if (incarnation === entry.incarnation || description === undefined) return;
        this.#table.revive(entry, incarnation, description, nowMs);
        return this.#emitChange(entry, from);
      case "suspect":
        return this.#accuse(entry, accusers, incarnation, nowMs);
      case "dead":
        // A list may be old, so a death in it counts only as an accusation.
        if (isList || !this.#table.hasQuorum(accusers)) {
          return this.#accuse(entry, accusers, incarnation, nowMs);
        }
        if (entry.standing === "dead" || entry.standing === "left") {
          if (incarnation === entry.incarnation) return;
        }
        return this.#declareDead(entry, incarnation, accusers, nowMs);
      case "left":
        if (incarnation === entry.incarnation && entry.standing === "left") return;
        // The node may have moved since it left, and has to be found when it is readmitted.
        this.#table.leave(entry, incarnation, nowMs, description);
        return this.#emitChange(entry, from);
      default:
        unreachable(standing);
    }
  }

  /** Adds an unknown node. Returns `undefined` when the news does not describe it, or there is no space. */
  #addMember(news: MemberUpdate, nowMs: number): MemberEntry | undefined {
    if (news.description === undefined) return undefined;
    if (!this.#makeSpaceFor(news)) {
      if (isLiveMember(news)) this.#emit({ kind: "report", trouble: "too-many-members", node: news.node });
      return undefined;
    }
    const entry = this.#table.add(news.node, news.description, news, nowMs);
    // Inserts at a random position in the current round, or the newest node would always be probed first.
    this.#probeOrder.splice(this.#random.below(this.#probeOrder.length + 1), 0, news.node);
    this.#emitChange(entry, undefined);
    return entry;
  }

  /** Reports whether the table has a free slot. For a live node, drops dead or departed nodes if necessary. */
  #makeSpaceFor(news: MemberUpdate): boolean {
    while (!this.#table.hasSpaceFor(news)) {
      const forgotten = isLiveMember(news) ? this.#table.nextToDrop() : undefined;
      if (forgotten === undefined) return false;
      this.#table.forget(forgotten);
      this.#probes.forget(forgotten.node);
      this.#emit({ kind: "changed", node: forgotten.node, from: statusOf(forgotten) });
    }
    return true;
  }

  #restore(news: MemberUpdate, nowMs: number): void {
    if (news.description === undefined || news.node === this.#own.node || !this.#makeSpaceFor(news)) return;
    const entry = this.#table.add(news.node, news.description, news, nowMs);
    // A suspicion from before the restart is dropped: its deadline is not known.
    if (news.standing === "dead") this.#table.declareDead(entry, news.incarnation, news.accusers, nowMs);
    if (news.standing === "left") this.#table.leave(entry, news.incarnation, nowMs);
  }

  /** Emits the effects of `OwnStatus`, and gossips this node's state if it has changed. */
  #emitOwn(effects: readonly SwimEffect[]): void {
    this.#emit(...effects);
    if (!effects.some(({ kind }) => kind === "changed")) return;
    this.#digest = undefined;
    this.#changedNodes.push(this.#own.node);
  }

  #setEvicted(node: NodeId, shouldEvict: boolean, nowMs: number): void {
    const entry = this.#table.get(node);
    if (entry === undefined || isEvicted(entry) === shouldEvict) return;
    const from = statusOf(entry);
    this.#table.evict(entry, entry.evictions + 1, nowMs);
    this.#emitChange(entry, from);
    this.#notifyOfEviction(entry);
  }

  /** Notifies a node of its eviction or readmission. Gossip skips evicted nodes, and updates about the receiver. */
  #notifyOfEviction(entry: MemberEntry): void {
    if (!this.#own.hasLeft) this.#emit({ kind: "gossip", target: entry.node, news: [newsOf(entry, false)] });
  }

  #onConnected({ node, origin, boot, nowMs }: SwimInput & { readonly kind: "connected" }): void {
    if (node === this.#own.node) return;
    const entry = this.#table.get(node);
    if (entry !== undefined) this.#probeReconnected(entry, nowMs);
    const isUnchanged =
      entry?.standing === "alive" && entry.description.origin === origin && entry.description.boot === boot;
    if (isUnchanged && this.#hasCompared) return;
    if (entry === undefined || !isEvicted(entry)) this.#compareWith(node);
  }

  /**
   * Probes a node at once when its link is back. An isolated node has the worst local health and probes slowly, so its
   * suspicions and clock samples would otherwise stay wrong for minutes after the partition heals.
   */
  #probeReconnected(entry: MemberEntry, nowMs: number): void {
    const isDegraded = entry.standing === "suspect" || this.#health.score > 0;
    if (!isDegraded || !isLiveMember(entry) || this.#own.hasLeft) return;
    this.#probe(entry, nowMs);
    this.#nextProbeMs = Math.min(this.#nextProbeMs, nowMs + PROBE_PERIOD_MS);
  }

  #onLinkLost(node: NodeId, nowMs: number): void {
    const entry = this.#table.get(node);
    if (entry?.standing !== "alive" || isEvicted(entry) || this.#own.hasLeft) return;
    if (!this.#probes.isRunning(node)) this.#probe(entry, nowMs);
  }

  #compareWithAny(nowMs: number): void {
    const periodMs = comparePeriodMs(this.#table.members);
    this.#nextCompareMs = nowMs + periodMs * (0.75 + this.#random.fraction() / 2);
    const [entry] = this.#random.sample(
      this.#table.all().filter((one) => isLiveMember(one)),
      1,
    );
    if (entry !== undefined && !this.#own.hasLeft) this.#compareWith(entry.node);
  }

  #compareWith(target: NodeId): void {
    this.#emit({ kind: "compare", target, digest: this.digest(), news: [this.#own.news()] });
  }

  /** Sends `target` the entries that are missing or outdated in its list. */
  #sendMissing(target: NodeId, theirs: readonly MemberUpdate[]): void {
    const known = new Map(theirs.map((news) => [news.node, news]));
    const missing = this.fullState().filter((news) => {
      const other = known.get(news.node);
      return other === undefined || news.evictions > other.evictions || compareUpdates(news, other) > 0;
    });
    if (missing.length > 0) this.#emit({ kind: "gossip", target, news: missing });
  }

  #emitChange(entry: MemberEntry, from: MemberStatus | undefined): void {
    this.#digest = undefined;
    this.#changedNodes.push(entry.node);
    this.#emit({ kind: "changed", node: entry.node, from });
  }

  #scheduleWake(nowMs: number): void {
    let atMs = Math.min(this.#nextProbeMs, this.#nextCompareMs, this.#gossip.nextMs, this.#probes.nextMs);
    for (const suspect of this.#table.suspects()) {
      // While there is a suspect, the wakes stay close together: a pause between two distant ones would go unnoticed.
      // Every input postpones that wake, so the next TCP probe needs one of its own.
      atMs = Math.min(atMs, nowMs + HEARTBEAT_MS, tcpProbeDueMs(suspect, nowMs));
      // A suspect with too few accusers waits for another one, not for its deadline.
      if (!this.#table.hasQuorum(suspect.accusers)) continue;
      const deadlineMs = this.#table.deadlineOf(suspect);
      atMs = Math.min(atMs, suspect.hadFinalProbe ? deadlineMs : deadlineMs - PROBE_PERIOD_MS);
    }
    // An overdue wake is scheduled for now. With its old time, it would look like a pause of this process.
    atMs = Math.max(atMs, nowMs);
    if (atMs === this.#wakeAtMs) return;
    this.#wakeAtMs = atMs;
    this.#emit({ kind: "wake", atMs });
  }

  #emit(...effects: readonly SwimEffect[]): void {
    this.#effects.push(...effects);
  }
}

/**
 * Returns when to probe the suspect's host next, or infinity. After `STALL_MS` an open port no longer delays its death.
 * A partitioned region suspects all others until it heals, and would otherwise probe all that time.
 */
function tcpProbeDueMs(suspect: MemberEntry, nowMs: number): number {
  const isUseless = suspect.isHostUp || isEvicted(suspect) || nowMs >= suspect.suspectedAtMs + STALL_MS;
  return isUseless ? Number.POSITIVE_INFINITY : suspect.nextTcpProbeMs;
}

/** Updates from another node. `isList`: they are its full member list, which may be stale. */
type ReceivedGossip = { readonly by: NodeId; readonly news: readonly MemberUpdate[]; readonly isList?: boolean };
