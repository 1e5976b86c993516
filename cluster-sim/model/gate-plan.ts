/** Draws the steps of the scenario `gates`. */
import type { NodeId } from "../../shared/cluster/identity.ts";
import type { Prng } from "../prng.ts";

const REQUESTS = ["push", "copy", "publish", "download", "download", "rescan", "edit", "pull"] as const;
const FAULTS = [
  "partition",
  "partition",
  "partition",
  "crash",
  "restart",
  "break-scanner",
  "stop-scanner",
  "stop-scanner",
] as const;
const STEP_MS_MAX = 1_000;
const FAULT_MS_MAX = 12_000;

export type GateStep = {
  readonly atMs: number;
  readonly node: NodeId;
  readonly kind: (typeof REQUESTS)[number] | (typeof FAULTS)[number] | "heal";
};

export function planGates(prng: Prng, nodes: readonly NodeId[], safetyMs: number): readonly GateStep[] {
  const steps: GateStep[] = [];
  for (let atMs = 0; atMs < safetyMs; atMs += prng.integer(0, prng.chance(0.3) ? 50 : STEP_MS_MAX)) {
    steps.push({ atMs, node: prng.pick(nodes), kind: prng.pick<GateStep["kind"]>(REQUESTS) });
    steps.push({ atMs, node: prng.pick(nodes), kind: "pull" });
  }
  for (let atMs = prng.integer(0, FAULT_MS_MAX); atMs < safetyMs; atMs += prng.integer(0, FAULT_MS_MAX / 2)) {
    const node = prng.pick(nodes);
    steps.push({ atMs, node, kind: prng.pick<GateStep["kind"]>(FAULTS) });
    steps.push({ atMs: atMs + prng.integer(1, FAULT_MS_MAX), node, kind: "heal" });
  }
  return steps.toSorted((left, right) => left.atMs - right.atMs);
}
