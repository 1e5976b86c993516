import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { Clock } from "../../ports/clock.ts";

/** How long a link must be one-way to be reported. A recovering link works both ways within a second or two. */
const GRACE_MS = 10_000;
/** A caller is forgotten after this long without a handshake. In a large cluster, they can be this far apart. */
const ENTRY_TTL_MS = 30_000;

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
    this.#dropExpired();
    this.#handshakes.set(node, { firstMs: this.#handshakes.get(node)?.firstMs ?? lastMs, lastMs });
  }

  recordReachable(node: NodeId): void {
    this.#handshakes.delete(node);
  }

  list(): readonly NodeId[] {
    this.#dropExpired();
    return [...this.#handshakes].flatMap(([node, { firstMs, lastMs }]) => (lastMs - firstMs >= GRACE_MS ? node : []));
  }

  #dropExpired(): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [node, { lastMs }] of this.#handshakes) if (nowMs - lastMs > ENTRY_TTL_MS) this.#handshakes.delete(node);
  }
}
