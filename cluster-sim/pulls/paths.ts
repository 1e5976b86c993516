/** Breaks links, and knows from that which paths have really worked. Silences and deep queues break none. */
import type { NodeId } from "../../shared/cluster/identity.ts";
import type { LinkBreak } from "../model/pull-plan.ts";
import type { SimNetwork } from "../network/sim-network.ts";
import type { World } from "../world.ts";

/** A pull from a holder that has long been unreachable fails at once, so a node needs time to notice its return. */
const RECOVERY_MS = 10_000;
const MTU_BYTES = 1_400;

/** From the best to the worst. */
export const PATHS = ["local", "direct", "detour", "none"] as const;
export type Path = (typeof PATHS)[number];

type Ends = { readonly holders: readonly NodeId[]; readonly relays: readonly NodeId[]; readonly reader: NodeId };

export class Paths {
  readonly #world: World;
  readonly #network: SimNetwork;
  /** All that have begun. */
  readonly #breaks: (LinkBreak & { readonly untilMs: number })[] = [];
  /** How many cuts overlap on each line. */
  readonly #cuts = new Map<string, number>();

  constructor(world: World, network: SimNetwork) {
    this.#world = world;
    this.#network = network;
  }

  break(fault: LinkBreak): void {
    const { kind, source, target, forMs } = fault;
    this.#breaks.push({ ...fault, untilMs: this.#world.nowMs + (forMs ?? Number.POSITIVE_INFINITY) });
    const heals =
      kind === "drop large"
        ? [this.#network.lay(source, target, { messageBytesMax: MTU_BYTES }, ["blobs"])]
        : [this.#cut(source, target)];
    if (kind === "cut") heals.push(this.#cut(target, source));
    if (forMs !== undefined) for (const heal of heals) this.#world.after(forMs, heal);
  }

  /** Returns the best path from a holder to the reader that has carried layers from `sinceMs` until now. */
  best({ holders, relays, reader }: Ends, sinceMs: number): Path {
    const isNextToHolder = (node: NodeId): boolean => holders.some((holder) => this.#carries(holder, node, sinceMs));
    if (holders.includes(reader)) return "local";
    if (isNextToHolder(reader)) return "direct";
    return relays.some((relay) => isNextToHolder(relay) && this.#carries(relay, reader, sinceMs)) ? "detour" : "none";
  }

  #carries(sender: NodeId, receiver: NodeId, sinceMs: number): boolean {
    return !this.#breaks.some(({ kind, source, target, untilMs }) => {
      const stopsLayers = source === sender && target === receiver;
      const stopsRequests = source === receiver && target === sender && kind !== "drop large";
      return (stopsLayers || stopsRequests) && untilMs + RECOVERY_MS > sinceMs;
    });
  }

  /** Returns the function that ends the cut. */
  #cut(source: NodeId, target: NodeId): () => void {
    const line = `${source}>${target}`;
    this.#cuts.set(line, (this.#cuts.get(line) ?? 0) + 1);
    this.#network.cutOneWay(source, target);
    return () => {
      this.#cuts.set(line, (this.#cuts.get(line) ?? 0) - 1);
      if (this.#cuts.get(line) === 0) this.#network.healOneWay(source, target);
    };
  }
}
