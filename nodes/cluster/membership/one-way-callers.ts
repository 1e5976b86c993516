import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { Clock } from "../../ports/clock.ts";

/** A link that heals is used in both directions within a second or two. */
const ONE_WAY_MS = 10_000;
/** A caller that has been silent for longer is just unreachable. Nodes of a large cluster greet this rarely. */
const SILENCE_MS = 30_000;

/** Remembers the nodes that keep greeting this one while it cannot reach them, as a node behind NAT does. */
export class OneWayCallers {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #greeted = new Map<NodeId, { readonly firstMs: number; readonly lastMs: number }>();

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** Notes a greeting from a node that is not reachable. */
  heard(node: NodeId): void {
    const lastMs = this.#clock.monotonicMs();
    this.#dropSilent();
    this.#greeted.set(node, { firstMs: this.#greeted.get(node)?.firstMs ?? lastMs, lastMs });
  }

  /** Notes that the node has answered a call. */
  reached(node: NodeId): void {
    this.#greeted.delete(node);
  }

  list(): readonly NodeId[] {
    this.#dropSilent();
    return [...this.#greeted].flatMap(([node, { firstMs, lastMs }]) => (lastMs - firstMs >= ONE_WAY_MS ? node : []));
  }

  #dropSilent(): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [node, { lastMs }] of this.#greeted) if (nowMs - lastMs > SILENCE_MS) this.#greeted.delete(node);
  }
}
