import type { NodeId } from "../../../shared/cluster/identity.ts";

type Rumour = { readonly node: NodeId; timesLeft: number };

/**
 * The gossip queue: nodes whose membership updates are still piggybacked on other messages, and how many more times.
 * One entry per node, because only its latest update matters.
 */
export class Rumours {
  /** Of two entries that were sent equally often, the older comes first. */
  #rumours: Rumour[] = [];

  get isEmpty(): boolean {
    return this.#rumours.length === 0;
  }

  /** Queues the node's update for the next `times` messages. */
  tell(node: NodeId, times: number): void {
    this.#rumours = this.#rumours.filter((rumour) => rumour.node !== node);
    this.#rumours.push({ node, timesLeft: times });
  }

  /** Returns the nodes whose updates go with the next message: all, or the `count` that were sent least often. */
  take(count: number): readonly NodeId[] {
    const chosen = this.#rumours.length <= count ? this.#rumours : this.#rumours.toSorted(byTimesLeft).slice(0, count);
    for (const rumour of chosen) rumour.timesLeft -= 1;
    if (!chosen.every(isLeft)) this.#rumours = this.#rumours.filter(isLeft);
    return chosen.map(({ node }) => node);
  }
}

function byTimesLeft(left: Rumour, right: Rumour): number {
  return right.timesLeft - left.timesLeft;
}

function isLeft({ timesLeft }: Rumour): boolean {
  return timesLeft > 0;
}
