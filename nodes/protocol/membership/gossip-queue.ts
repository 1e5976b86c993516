import type { NodeId } from "../../../shared/cluster/identity.ts";

type Entry = { readonly node: NodeId; timesLeft: number };

/**
 * The gossip queue: nodes whose membership updates are still piggybacked on other messages, and how many more times.
 * One entry per node, because only its latest update matters.
 */
export class GossipQueue {
  /** Of two entries that were sent equally often, the older comes first. */
  #entries: Entry[] = [];

  get isEmpty(): boolean {
    return this.#entries.length === 0;
  }

  /** Queues the node's update for the next `times` messages. */
  enqueue(node: NodeId, times: number): void {
    this.#entries = this.#entries.filter((entry) => entry.node !== node);
    this.#entries.push({ node, timesLeft: times });
  }

  /** Returns the nodes whose updates go with the next message: all, or the `count` that were sent least often. */
  take(count: number): readonly NodeId[] {
    const chosen = this.#entries.length <= count ? this.#entries : this.#entries.toSorted(byTimesLeft).slice(0, count);
    for (const entry of chosen) entry.timesLeft -= 1;
    if (!chosen.every(isPending)) this.#entries = this.#entries.filter(isPending);
    return chosen.map(({ node }) => node);
  }
}

function byTimesLeft(left: Entry, right: Entry): number {
  return right.timesLeft - left.timesLeft;
}

function isPending({ timesLeft }: Entry): boolean {
  return timesLeft > 0;
}
