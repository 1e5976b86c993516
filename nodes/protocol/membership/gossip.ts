/**
 * Spreads membership updates ("news"): at once to three other nodes, then to three more every 200 ms, until each was
 * sent `transmissionsOf` times. Updates are also piggybacked on probes and their answers. A suspect is notified first, so
 * that it can refute the suspicion.
 */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { isEvicted, type MemberUpdate } from "../../../shared/cluster/member.ts";
import { UPDATES_PER_MESSAGE_MAX } from "../../../shared/limits.ts";
import type { SeededRandom } from "../seeded-random.ts";
import { GossipQueue } from "./gossip-queue.ts";
import { isLiveMember, type MemberEntry, type MemberTable, newsOf, statusOf } from "./member-table.ts";
import type { OwnStatus } from "./own-status.ts";
import { GOSSIP_PEERS, GOSSIP_PERIOD_MS, GOSSIP_TO_THE_DEAD_MS, transmissionsOf } from "./suspicion.ts";
import type { SwimEffect } from "./swim-io.ts";

export class Gossip {
  readonly #table: MemberTable;
  readonly #own: OwnStatus;
  readonly #random: SeededRandom;
  readonly #queue = new GossipQueue();
  #nextMs = Number.POSITIVE_INFINITY;

  constructor(table: MemberTable, own: OwnStatus, random: SeededRandom) {
    this.#table = table;
    this.#own = own;
    this.#random = random;
  }

  /** When the next round is due; infinite when there is nothing to send. */
  get nextMs(): number {
    return this.#nextMs;
  }

  spread(node: NodeId): void {
    this.#queue.enqueue(node, transmissionsOf(this.#table.members));
  }

  /** Gossips new updates at once, and notifies each new suspect directly. */
  broadcast(updatedNodes: ReadonlySet<NodeId>, nowMs: number): readonly SwimEffect[] {
    for (const node of updatedNodes) this.spread(node);
    const suspects = [...updatedNodes].filter((node) => this.#table.get(node)?.standing === "suspect");
    const notices = suspects.map((node) => ({ kind: "gossip", target: node, news: this.newsFor(node) }) as const);
    return [...notices, ...this.round(nowMs)];
  }

  /** Sends the queued updates to three random nodes, each of which forwards them to three more. */
  round(nowMs: number): readonly SwimEffect[] {
    const recipients = this.#recipients(nowMs);
    const effects: SwimEffect[] = [];
    for (const { node } of this.#random.sample(recipients, GOSSIP_PEERS)) {
      const news = this.newsFor(node);
      if (news.length > 0) effects.push({ kind: "gossip", target: node, news });
    }
    // Without recipients, the next round waits until another node is discovered.
    const isIdle = this.#queue.isEmpty || recipients.length === 0;
    this.#nextMs = isIdle ? Number.POSITIVE_INFINITY : nowMs + GOSSIP_PERIOD_MS;
    return effects;
  }

  /** Sends only `news` to three random nodes. */
  sendOnce(news: readonly MemberUpdate[], nowMs: number): readonly SwimEffect[] {
    const recipients = this.#random.sample(this.#recipients(nowMs), GOSSIP_PEERS);
    return recipients.map(({ node }) => ({ kind: "gossip", target: node, news }));
  }

  /**
   * Returns the updates to piggyback on a message to `target`: first any suspicion of the target, so that it can refute
   * it, then updates about others.
   */
  newsFor(target: NodeId): readonly MemberUpdate[] {
    const member = this.#table.get(target);
    const isAccused = member !== undefined && statusOf(member) !== "alive";
    const news = isAccused ? [newsOf(member, false)] : [];
    for (const node of this.#queue.take(UPDATES_PER_MESSAGE_MAX - news.length)) {
      const update = node === target ? undefined : this.#updateOf(node);
      if (update !== undefined) news.push(update);
    }
    return news;
  }

  /** Returns a node's update. Only a live node's includes its description: the receiver probably knows a dead one. */
  #updateOf(node: NodeId): MemberUpdate | undefined {
    if (node === this.#own.node) return this.#own.news();
    const member = this.#table.get(node);
    return member === undefined ? undefined : newsOf(member, member.standing === "alive");
  }

  #recipients(nowMs: number): readonly MemberEntry[] {
    return this.#table.all().filter((member) => receivesGossip(member, nowMs));
  }
}

/** Reports whether a node receives gossip. A dead one does for a while, because it may only be partitioned. */
function receivesGossip(member: MemberEntry, nowMs: number): boolean {
  if (member.standing === "dead") return !isEvicted(member) && nowMs - member.sinceMs < GOSSIP_TO_THE_DEAD_MS;
  return isLiveMember(member);
}
