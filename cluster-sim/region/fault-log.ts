/** Causes the faults of the scenario `region`, and knows from them when the nodes were healthy. */

import type { NodeId } from "../../shared/cluster/identity.ts";
import { beginHostFault } from "../faults/host-fault.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { RegionFault } from "../model/region-plan.ts";
import type { StepRun } from "../steps/step-run.ts";

/** The time that nodes get to notice that a fault has ended, and to catch up. */
export const RECOVERY_MS = 10_000;
const SLOW_SYNC_MS = 3_000;

type Entry = RegionFault & { endedMs: number };

export class FaultLog {
  readonly #deps: StepRun["deps"];
  readonly #entries: Entry[] = [];

  constructor(deps: StepRun["deps"]) {
    this.#deps = deps;
  }

  async cause(fault: RegionFault, host: NodeHost): Promise<void> {
    const entry = { ...fault, endedMs: Number.POSITIVE_INFINITY };
    this.#entries.push(entry);
    try {
      const end = await this.#begin(fault, host);
      await this.#deps.world.delay(fault.forMs);
      await end();
    } finally {
      entry.endedMs = this.#deps.world.nowMs;
    }
  }

  /** Returns the faults among `nodes` that may have affected them at some time from `sinceMs` until now. */
  among(nodes: readonly NodeId[], sinceMs: number): readonly RegionFault[] {
    return this.#entries.filter(({ kind, node, other, endedMs }) => {
      const isAmong = nodes.includes(node) && (kind !== "cut" || nodes.includes(other));
      return isAmong && endedMs + RECOVERY_MS > sinceMs;
    });
  }

  /** Returns the function that ends the fault. */
  async #begin({ kind, node, other }: RegionFault, host: NodeHost): Promise<() => Promise<unknown>> {
    const { network } = this.#deps;
    if (kind !== "cut") return await beginHostFault(kind, [host], SLOW_SYNC_MS);
    network.cut(node, other);
    return async () => network.heal(node, other);
  }
}

export function isRestart({ kind }: RegionFault): boolean {
  return kind === "stop" || kind === "exit" || kind === "power";
}
