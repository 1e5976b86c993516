/**
 * Spreads membership updates ("news"): at once to three other nodes, then to three more every 200 ms, until each was
 * sent `transmissionsOf` times. News also is piggybacked on probes and their answers. A suspect is notified first, so
 * that it can refute the suspicion.
 */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { isEvicted, type MemberUpdate } from "../../../shared/cluster/member.ts";
import { UPDATES_PER_MESSAGE_MAX } from "../../../shared/limits.ts";
import type { SeededRandom } from "../seeded-random.ts";
import { isTalkedTo, type MemberTable, newsOf, type Subject, statusOf } from "./member-table.ts";
import type { OwnStatus } from "./own-status.ts";
import { Rumours } from "./rumours.ts";
import { GOSSIP_PEERS, GOSSIP_PERIOD_MS, GOSSIP_TO_THE_DEAD_MS, transmissionsOf } from "./suspicion.ts";
import type { SwimEffect } from "./swim-io.ts";

export class Gossip {
  readonly #table: MemberTable;
  readonly #own: OwnStatus;
  readonly #chance: SeededRandom;
  readonly #rumours = new Rumours();
  #nextMs = Number.POSITIVE_INFINITY;

  constructor(table: MemberTable, own: OwnStatus, chance: SeededRandom) {
    this.#table = table;
    this.#own = own;
    this.#chance = chance;
  }

  /** When the next round is due; infinite when there is nothing to send. */
  get nextMs(): number {
    return this.#nextMs;
  }

  spread(node: NodeId): void {
    this.#rumours.tell(node, transmissionsOf(this.#table.members));
  }

  /** Gossips new updates at once, and notifies each new suspect directly. */
  pushed(learned: ReadonlySet<NodeId>, nowMs: number): readonly SwimEffect[] {
    for (const node of learned) this.spread(node);
    const accused = [...learned].filter((node) => this.#table.get(node)?.standing === "suspect");
    const told = accused.map((node) => ({ kind: "tell", target: node, news: this.newsFor(node) }) as const);
    return [...told, ...this.round(nowMs)];
  }

  /** Sends the queued updates to three random nodes, each of which forwards them to three more. */
  round(nowMs: number): readonly SwimEffect[] {
    const hearing = this.#hearing(nowMs);
    const effects: SwimEffect[] = [];
    for (const { node } of this.#chance.draw(hearing, GOSSIP_PEERS)) {
      const news = this.newsFor(node);
      if (news.length > 0) effects.push({ kind: "tell", target: node, news });
    }
    // Without recipients, the next round waits until another node is discovered.
    const isOver = this.#rumours.isEmpty || hearing.length === 0;
    this.#nextMs = isOver ? Number.POSITIVE_INFINITY : nowMs + GOSSIP_PERIOD_MS;
    return effects;
  }

  /** Sends only `news` to three random nodes. */
  told(news: readonly MemberUpdate[], nowMs: number): readonly SwimEffect[] {
    const hearing = this.#chance.draw(this.#hearing(nowMs), GOSSIP_PEERS);
    return hearing.map(({ node }) => ({ kind: "tell", target: node, news }));
  }

  /**
   * Returns the updates to piggyback on a message to `target`: first any suspicion of the target, so that it can refute
   * it, then updates about others.
   */
  newsFor(target: NodeId): readonly MemberUpdate[] {
    const subject = this.#table.get(target);
    const isAccused = subject !== undefined && statusOf(subject) !== "alive";
    const news = isAccused ? [newsOf(subject, false)] : [];
    for (const node of this.#rumours.take(UPDATES_PER_MESSAGE_MAX - news.length)) {
      const rumour = node === target ? undefined : this.#rumourOf(node);
      if (rumour !== undefined) news.push(rumour);
    }
    return news;
  }

  /** Returns a node's update. Only a live node's includes its description: the receiver probably knows a dead one. */
  #rumourOf(node: NodeId): MemberUpdate | undefined {
    if (node === this.#own.node) return this.#own.news();
    const subject = this.#table.get(node);
    return subject === undefined ? undefined : newsOf(subject, subject.standing === "alive");
  }

  #hearing(nowMs: number): readonly Subject[] {
    return this.#table.all().filter((subject) => hears(subject, nowMs));
  }
}

/** Reports whether a node receives gossip. A dead one does for a while, because it may only be partitioned. */
function hears(subject: Subject, nowMs: number): boolean {
  if (subject.standing === "dead") return !isEvicted(subject) && nowMs - subject.sinceMs < GOSSIP_TO_THE_DEAD_MS;
  return isTalkedTo(subject);
}
