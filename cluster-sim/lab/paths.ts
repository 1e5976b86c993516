/** Which nodes could reach each other, by what the lab has done to them and their links. No node is asked. */
import type { Lab, LabNode } from "./lab.ts";

/** Nodes are not told that a link is back. They need this long to dial again and shake hands. */
const RECONNECT_MS = 2_000;

export class Paths {
  readonly #lab: Pick<Lab, "nodes" | "links">;
  /** When each link was last seen broken. */
  readonly #brokenAtMs = new Map<string, number>();

  constructor(lab: Pick<Lab, "nodes" | "links">) {
    this.#lab = lab;
  }

  /** A link needs both of its nodes and both directions. A fault between two samples is missed, and excuses nothing. */
  sample(nowMs: number): void {
    const up = new Set(this.#lab.nodes.filter(({ state }) => state() === "up").map(({ name }) => name));
    for (const { source, target, mode, isCut } of this.#lab.links()) {
      const isWorking = mode === "pass" && !isCut && up.has(source) && up.has(target);
      if (!isWorking) this.#brokenAtMs.set(keyOf(source, target), nowMs);
    }
  }

  /** Returns those of `allowed` that `node` has reached ever since `sinceMs`, directly or through one of them. */
  reachable(node: LabNode, allowed: readonly LabNode[], sinceMs: number): readonly LabNode[] {
    const isLinked = (one: LabNode, other: LabNode): boolean => {
      const brokenAtMs = this.#brokenAtMs.get(keyOf(one.name, other.name));
      return brokenAtMs === undefined || brokenAtMs + RECONNECT_MS < sinceMs;
    };
    // A node is linked to itself.
    const neighbours = allowed.filter((other) => isLinked(node, other));
    return allowed.filter((other) => neighbours.some((neighbour) => isLinked(neighbour, other)));
  }
}

function keyOf(one: string, other: string): string {
  return [one, other].toSorted().join(" ");
}
