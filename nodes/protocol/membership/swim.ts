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
 * a node. Evictions and readmissions are counted, and the higher count overrides all gossip. A node that is gone is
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
import { isTalkedTo, MemberTable, type MemberView, newsOf, type Subject, statusOf, viewOf } from "./member-table.ts";
import { OwnStatus, type SwimSelf } from "./own-status.ts";
import { Probes } from "./probes.ts";
import { comparePeriodMs, LocalHealth, PROBE_PERIOD_MS, STALL_MS, TCP_PROBE_PERIOD_MS } from "./suspicion.ts";
import type { SwimEffect, SwimInput } from "./swim-io.ts";

/** Minimum delay of a wake that shows that this process was paused. */
const LATE_MS = 100;
/** Maximum time between two wakes while a node is suspect, so that pauses of this process are noticed. */
const HEARTBEAT_MS = 500;
/**
 * Maximum number of updates in a message for them to be gossiped on. A longer list comes from a healed partition or a
 * new node, and the others get it by comparing member lists.
 */
const RUMOURS_AT_ONCE_MAX = UPDATES_PER_MESSAGE_MAX;

export class Swim implements Machine<SwimInput, SwimEffect> {
  readonly #own: OwnStatus;
  readonly #table: MemberTable;
  readonly #probes: Probes;
  readonly #gossip: Gossip;
  readonly #health = new LocalHealth();
  readonly #chance: SeededRandom;
  #hasCompared = false;
  #order: NodeId[] = [];
  #nextProbeMs: number;
  #nextCompareMs: number;
  #wakeAtMs: number | undefined;
  #digest: Uint8Array | undefined;
  /** Nodes whose entries the current step has changed. */
  #learned: NodeId[] = [];
  #effects: SwimEffect[] = [];

  /** `retained` is the member list from when it last stopped; `seed` is 32 random bits. */
  constructor(self: SwimSelf, retained: readonly MemberUpdate[], seed: number, nowMs: number) {
    const { region } = self.description;
    this.#own = new OwnStatus(self, this.#health, nowMs);
    this.#table = new MemberTable({ node: self.node, region });
    this.#chance = new SeededRandom(seed);
    this.#gossip = new Gossip(this.#table, this.#own, this.#chance);
    this.#probes = new Probes(this.#table, this.#health, this.#chance, region);
    this.#nextProbeMs = nowMs + PROBE_PERIOD_MS * this.#chance.fraction();
    this.#nextCompareMs = nowMs + comparePeriodMs(retained.length + 1) * this.#chance.fraction();
    for (const news of retained) this.#remember(news, nowMs);
    this.#gossip.spread(self.node);
  }

  /** Returns all known nodes, this one first. */
  members(): readonly MemberView[] {
    return [this.#own.view(), ...this.#table.all().map((subject) => viewOf(subject))];
  }

  member(node: NodeId): MemberView | undefined {
    const subject = this.#table.get(node);
    return subject === undefined ? undefined : viewOf(subject);
  }

  /** The full member list, to send to a peer or to store. */
  everything(): readonly MemberUpdate[] {
    return [this.#own.news(), ...this.#table.all().map((subject) => newsOf(subject, true))];
  }

  newsOf(node: NodeId): MemberUpdate | undefined {
    if (node === this.#own.node) return this.#own.news();
    const subject = this.#table.get(node);
    return subject === undefined ? undefined : newsOf(subject, true);
  }

  /**
   * Returns a 16-byte hash of the member list. Nodes that have left don't count, because only one of the two may
   * remember them.
   */
  digest(): Uint8Array {
    this.#digest ??= digestOfMembers(this.everything().filter((news) => statusOf(news) !== "left"));
    return this.#digest;
  }

  /** Lifeguard's local health score, from 0 (healthy) to 8. */
  get doubt(): number {
    return this.#health.score;
  }

  step(input: SwimInput): readonly SwimEffect[] {
    this.#effects = [];
    this.#learned = [];
    this.#noticePause(input.nowMs);
    this.#judge(input);
    if (this.#learned.length > 0) this.#emit(...this.#gossip.pushed(new Set(this.#learned), input.nowMs));
    this.#askForWake(input.nowMs);
    return this.#effects;
  }

  #judge(input: SwimInput): void {
    const { nowMs } = input;
    switch (input.kind) {
      case "woke":
        return this.#woke(nowMs);
      case "answered": {
        this.#probes.answered(input.probeNumber, input.roundTripMs);
        return this.#learn(input, nowMs);
      }
      case "failed":
        return this.#conclude(this.#probes.failed(input.probeNumber, nowMs), nowMs);
      case "helped":
        return this.#conclude(this.#probes.helped(input.probeNumber, input.isReached), nowMs);
      case "asked":
        this.#learn(input, nowMs);
        return this.#emit({ kind: "reply", callNumber: input.callNumber, news: this.#gossip.newsFor(input.by) });
      case "told":
        return this.#learn(input, nowMs);
      case "compared":
        this.#hasCompared = true;
        if (input.news === undefined) return;
        this.#learn({ by: input.by, news: input.news, isList: true }, nowMs);
        return this.#tellWhatLacks(input.by, input.news);
      case "opened":
        return this.#table.spare(input.node);
      case "met":
        return this.#met(input);
      case "lost":
        return this.#lost(input.node, nowMs);
      case "reserved":
        return this.#say(this.#own.reserved(input.upto));
      case "decided":
        return this.#decide(input.node, input.isEvicted, nowMs);
      case "renamed":
        return this.#say(this.#own.rename(input.description));
      case "rejoin":
        return this.#say(this.#own.rejoin());
      case "leave":
        this.#own.leave();
        this.#digest = undefined;
        this.#learned.push(this.#own.node);
        return;
      default:
        unreachable(input);
    }
  }

  /** Extends all deadlines after a pause. The first input after it may be a message as well as the overdue wake. */
  #noticePause(nowMs: number): void {
    const lateMs = nowMs - (this.#wakeAtMs ?? nowMs);
    if (lateMs <= LATE_MS) return;
    this.#wakeAtMs = undefined;
    this.#health.note(1);
    this.#probes.extend(lateMs);
    // Adds more than the pause itself: messages that arrived meanwhile are still unread, and may be refutations.
    this.#table.extendSuspicions(lateMs + Math.min(lateMs, PROBE_PERIOD_MS));
  }

  #woke(nowMs: number): void {
    this.#wakeAtMs = undefined;
    this.#conclude(this.#probes.due(nowMs), nowMs);
    for (const suspect of this.#table.suspects()) {
      this.#tcpProbeWhenDue(suspect, nowMs);
      this.#askWhenNearlyDue(suspect, nowMs);
      this.#declareDeadWhenDue(suspect, nowMs);
    }
    if (nowMs >= this.#nextProbeMs) this.#probeNext(nowMs);
    if (nowMs >= this.#nextCompareMs) this.#compareWithAny(nowMs);
    if (nowMs >= this.#gossip.nextMs) this.#emit(...this.#gossip.round(nowMs));
  }

  #probeNext(nowMs: number): void {
    this.#nextProbeMs = nowMs + this.#health.stretched(PROBE_PERIOD_MS);
    if (this.#own.hasLeft) return;
    for (let rounds = 0; rounds < 2; rounds += 1) {
      while (this.#order.length > 0) {
        const node = this.#order.pop();
        const subject = node === undefined ? undefined : this.#table.get(node);
        if (subject === undefined || !isTalkedTo(subject) || this.#probes.isUnderWay(subject.node)) continue;
        return this.#probe(subject, nowMs);
      }
      const talkedTo = this.#table.all().filter((subject) => isTalkedTo(subject));
      this.#order = [...this.#chance.shuffled(talkedTo.map(({ node }) => node))];
    }
  }

  #probe(subject: Subject, nowMs: number): void {
    this.#emit(this.#probes.begin(subject, this.#gossip.newsFor(subject.node), nowMs));
  }

  /** Emits the effects of a probe, and accuses every node that it did not reach. */
  #conclude({ effects, silent }: ReturnType<Probes["due"]>, nowMs: number): void {
    this.#emit(...effects);
    for (const node of silent) {
      const subject = this.#table.get(node);
      if (subject !== undefined && isTalkedTo(subject)) {
        this.#accuse(subject, [this.#own.node], subject.incarnation, nowMs);
      }
    }
  }

  #accuse(subject: Subject, accusers: readonly NodeId[], incarnation: number, nowMs: number): void {
    const from = statusOf(subject);
    const isNews = accusers.filter((accuser) => this.#table.accuse(subject, accuser, incarnation, nowMs)).length > 0;
    if (!isNews) return;
    this.#changed(subject, from);
    this.#declareDeadWhenDue(subject, nowMs);
  }

  #declareDeadWhenDue(subject: Subject, nowMs: number): void {
    const { standing, accusers, incarnation } = subject;
    const isDue = standing === "suspect" && nowMs >= this.#table.deadlineOf(subject);
    if (!isDue || !this.#table.areEnough(accusers)) return;
    this.#declareDead(subject, incarnation, accusers, nowMs);
  }

  /**
   * Checks once more before a suspect's time is over, because a rumour misses one node in a hundred thousand: probes
   * the suspect itself, and repeats the accusation to three others, which reply if they have a refutation.
   */
  #askWhenNearlyDue(suspect: Subject, nowMs: number): void {
    if (suspect.isAskedLast || nowMs < this.#table.deadlineOf(suspect) - PROBE_PERIOD_MS) return;
    suspect.isAskedLast = true;
    this.#emit(...this.#gossip.told([newsOf(suspect, false)], nowMs));
    if (!this.#probes.isUnderWay(suspect.node) && !isEvicted(suspect)) this.#probe(suspect, nowMs);
  }

  #tcpProbeWhenDue(suspect: Subject, nowMs: number): void {
    if (nowMs < tcpProbeDueMs(suspect, nowMs)) return;
    suspect.nextTcpProbeMs = nowMs + TCP_PROBE_PERIOD_MS;
    this.#emit({ kind: "tcpProbe", target: suspect.node });
  }

  #declareDead(subject: Subject, incarnation: number, accusers: readonly NodeId[], nowMs: number): void {
    const from = statusOf(subject);
    this.#table.declareDead(subject, incarnation, accusers, nowMs);
    this.#changed(subject, from);
  }

  #learn({ by, news, isList = false }: Told, nowMs: number): void {
    const learnedBefore = this.#learned.length;
    for (const one of news) this.#learnOne(one, isList, nowMs);
    if (!isList) this.#correct(by, news);
    // This node's own refutation is spread, however much news came with the accusation.
    if (news.length <= RUMOURS_AT_ONCE_MAX) return;
    const own = this.#learned.slice(learnedBefore).filter((node) => node === this.#own.node);
    this.#learned = [...this.#learned.slice(0, learnedBefore), ...own];
  }

  /** Sends `by` each refutation that it has missed, as its stale accusations show. */
  #correct(by: NodeId, heard: readonly MemberUpdate[]): void {
    const refuted: MemberUpdate[] = [];
    for (const { node, incarnation, standing } of heard) {
      const known = standing === "alive" ? undefined : this.newsOf(node);
      if (known !== undefined && known.incarnation > incarnation) refuted.push(known);
    }
    if (refuted.length > 0) this.#emit({ kind: "tell", target: by, news: refuted });
  }

  #learnOne(news: MemberUpdate, isList: boolean, nowMs: number): void {
    if (news.node === this.#own.node) return this.#say(this.#own.hear(news, nowMs));
    const subject = this.#table.get(news.node) ?? this.#introduce(news, nowMs);
    if (subject === undefined) return;
    if (news.evictions > subject.evictions) {
      const from = statusOf(subject);
      this.#table.evict(subject, news.evictions, nowMs);
      this.#changed(subject, from);
      this.#tellDecision(subject);
    }
    const { incarnation, standing, accusers, description } = news;
    if (incarnation < subject.incarnation) return;
    const from = statusOf(subject);
    switch (standing) {
      case "alive":
        if (incarnation === subject.incarnation || description === undefined) return;
        this.#table.revive(subject, incarnation, description, nowMs);
        return this.#changed(subject, from);
      case "suspect":
        return this.#accuse(subject, accusers, incarnation, nowMs);
      case "dead":
        // A list may be old, so a death in it counts only as an accusation.
        if (isList || !this.#table.areEnough(accusers)) {
          return this.#accuse(subject, accusers, incarnation, nowMs);
        }
        if (subject.standing === "dead" || subject.standing === "left") {
          if (incarnation === subject.incarnation) return;
        }
        return this.#declareDead(subject, incarnation, accusers, nowMs);
      case "left":
        if (incarnation === subject.incarnation && subject.standing === "left") return;
        // The node may have moved since it left, and has to be found when it is readmitted.
        this.#table.leave(subject, incarnation, nowMs, description);
        return this.#changed(subject, from);
      default:
        unreachable(standing);
    }
  }

  /** Adds an unknown node. Returns `undefined` when the news does not describe it, or there is no space. */
  #introduce(news: MemberUpdate, nowMs: number): Subject | undefined {
    if (news.description === undefined) return undefined;
    if (!this.#makeSpaceFor(news)) {
      if (isTalkedTo(news)) this.#emit({ kind: "report", trouble: "too-many-members", node: news.node });
      return undefined;
    }
    const subject = this.#table.add(news.node, news.description, news, nowMs);
    // Inserts at a random position in the current round, or the newest node would always be probed first.
    this.#order.splice(this.#chance.below(this.#order.length + 1), 0, news.node);
    this.#changed(subject, undefined);
    return subject;
  }

  /** Reports whether the table has a free slot. For a live node, drops nodes that are gone if necessary. */
  #makeSpaceFor(news: MemberUpdate): boolean {
    while (!this.#table.hasSpaceFor(news)) {
      const forgotten = isTalkedTo(news) ? this.#table.nextForgotten() : undefined;
      if (forgotten === undefined) return false;
      this.#table.forget(forgotten);
      this.#probes.forget(forgotten.node);
      this.#emit({ kind: "changed", node: forgotten.node, from: statusOf(forgotten) });
    }
    return true;
  }

  #remember(news: MemberUpdate, nowMs: number): void {
    if (news.description === undefined || news.node === this.#own.node || !this.#makeSpaceFor(news)) return;
    const subject = this.#table.add(news.node, news.description, news, nowMs);
    // A suspicion from before the restart is dropped: its deadline is not known.
    if (news.standing === "dead") this.#table.declareDead(subject, news.incarnation, news.accusers, nowMs);
    if (news.standing === "left") this.#table.leave(subject, news.incarnation, nowMs);
  }

  /** Emits the effects of `OwnStatus`, and gossips this node's state if it has changed. */
  #say(effects: readonly SwimEffect[]): void {
    this.#emit(...effects);
    if (!effects.some(({ kind }) => kind === "changed")) return;
    this.#digest = undefined;
    this.#learned.push(this.#own.node);
  }

  #decide(node: NodeId, isOut: boolean, nowMs: number): void {
    const subject = this.#table.get(node);
    if (subject === undefined || isEvicted(subject) === isOut) return;
    const from = statusOf(subject);
    this.#table.evict(subject, subject.evictions + 1, nowMs);
    this.#changed(subject, from);
    this.#tellDecision(subject);
  }

  /** Notifies a node of its eviction or readmission. Gossip skips evicted nodes, and updates about the receiver. */
  #tellDecision(subject: Subject): void {
    if (!this.#own.hasLeft) this.#emit({ kind: "tell", target: subject.node, news: [newsOf(subject, false)] });
  }

  #met({ node, origin, boot, nowMs }: SwimInput & { readonly kind: "met" }): void {
    if (node === this.#own.node) return;
    const subject = this.#table.get(node);
    if (subject !== undefined) this.#probeReturned(subject, nowMs);
    const isAsKnown =
      subject?.standing === "alive" && subject.description.origin === origin && subject.description.boot === boot;
    if (isAsKnown && this.#hasCompared) return;
    if (subject === undefined || !isEvicted(subject)) this.#compareWith(node);
  }

  /**
   * Probes a node at once when its link is back. An isolated node has the worst local health and probes slowly, so its
   * suspicions and clock samples would otherwise stay wrong for minutes after the partition heals.
   */
  #probeReturned(subject: Subject, nowMs: number): void {
    const isPatient = subject.standing === "suspect" || this.#health.score > 0;
    if (!isPatient || !isTalkedTo(subject) || this.#own.hasLeft) return;
    this.#probe(subject, nowMs);
    this.#nextProbeMs = Math.min(this.#nextProbeMs, nowMs + PROBE_PERIOD_MS);
  }

  #lost(node: NodeId, nowMs: number): void {
    const subject = this.#table.get(node);
    if (subject?.standing !== "alive" || isEvicted(subject) || this.#own.hasLeft) return;
    if (!this.#probes.isUnderWay(node)) this.#probe(subject, nowMs);
  }

  #compareWithAny(nowMs: number): void {
    const periodMs = comparePeriodMs(this.#table.members);
    this.#nextCompareMs = nowMs + periodMs * (0.75 + this.#chance.fraction() / 2);
    const [subject] = this.#chance.draw(
      this.#table.all().filter((one) => isTalkedTo(one)),
      1,
    );
    if (subject !== undefined && !this.#own.hasLeft) this.#compareWith(subject.node);
  }

  #compareWith(target: NodeId): void {
    this.#emit({ kind: "compare", target, digest: this.digest(), news: [this.#own.news()] });
  }

  /** Sends `target` the entries that are missing or outdated in its list. */
  #tellWhatLacks(target: NodeId, theirs: readonly MemberUpdate[]): void {
    const known = new Map(theirs.map((news) => [news.node, news]));
    const lacks = this.everything().filter((news) => {
      const other = known.get(news.node);
      return other === undefined || news.evictions > other.evictions || compareUpdates(news, other) > 0;
    });
    if (lacks.length > 0) this.#emit({ kind: "tell", target, news: lacks });
  }

  #changed(subject: Subject, from: MemberStatus | undefined): void {
    this.#digest = undefined;
    this.#learned.push(subject.node);
    this.#emit({ kind: "changed", node: subject.node, from });
  }

  #askForWake(nowMs: number): void {
    let atMs = Math.min(this.#nextProbeMs, this.#nextCompareMs, this.#gossip.nextMs, this.#probes.nextMs);
    for (const suspect of this.#table.suspects()) {
      // While there is a suspect, the wakes stay close together: a pause between two distant ones would go unnoticed.
      // Every input postpones that wake, so the next TCP probe needs one of its own.
      atMs = Math.min(atMs, nowMs + HEARTBEAT_MS, tcpProbeDueMs(suspect, nowMs));
      // A suspect with too few accusers waits for another one, not for its deadline.
      if (!this.#table.areEnough(suspect.accusers)) continue;
      const deadlineMs = this.#table.deadlineOf(suspect);
      atMs = Math.min(atMs, suspect.isAskedLast ? deadlineMs : deadlineMs - PROBE_PERIOD_MS);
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
 * Returns when to probe the suspect's host next; infinite when never. After `STALL_MS` an open port gives no more time.
 * A partitioned region suspects all others until it heals, and would otherwise probe all that time.
 */
function tcpProbeDueMs(suspect: Subject, nowMs: number): number {
  const isUseless = suspect.isHostUp || isEvicted(suspect) || nowMs >= suspect.suspectedAtMs + STALL_MS;
  return isUseless ? Number.POSITIVE_INFINITY : suspect.nextTcpProbeMs;
}

/** Updates from another node. `isList`: they are its full member list, which may be stale. */
type Told = { readonly by: NodeId; readonly news: readonly MemberUpdate[]; readonly isList?: boolean };
