import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { Clock } from "../../ports/clock.ts";

/** How long a link must be one-way to be reported. A recovering link works both ways within a second or two. */
const ONE_WAY_MS = 10_000;
/** A caller silent for longer is simply unreachable. In a large cluster, handshakes can be this far apart. */
const SILENCE_MS = 30_000;

/** Tracks nodes that keep sending handshakes but cannot be dialled, such as a node behind NAT. */
export class OneWayCallers {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #handshakes = new Map<NodeId, { readonly firstMs: number; readonly lastMs: number }>();

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** Records a handshake from an unreachable node. */
  recordInbound(node: NodeId): void {
    const lastMs = this.#clock.monotonicMs();
    this.#dropSilent();
    this.#handshakes.set(node, { firstMs: this.#handshakes.get(node)?.firstMs ?? lastMs, lastMs });
  }

  recordReachable(node: NodeId): void {
    this.#handshakes.delete(node);
  }

  list(): readonly NodeId[] {
    this.#dropSilent();
    return [...this.#handshakes].flatMap(([node, { firstMs, lastMs }]) => (lastMs - firstMs >= ONE_WAY_MS ? node : []));
  }

  #dropSilent(): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [node, { lastMs }] of this.#handshakes) if (nowMs - lastMs > SILENCE_MS) this.#handshakes.delete(node);
  }
}
