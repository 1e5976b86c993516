/** Draws the steps of the scenario `auto`. */
import type { NodeId } from "../../shared/cluster/identity.ts";
import type { Prng } from "../prng.ts";

const REQUESTS = ["release", "release", "release-rare", "pull", "pull", "inspect"] as const;
const FAULTS = ["partition", "partition", "heal", "heal", "crash", "restart", "fill"] as const;
const STEP_MS_MAX = 800;

export type AutoStep = {
  readonly atMs: number;
  readonly node: NodeId;
  readonly kind: (typeof REQUESTS)[number] | (typeof FAULTS)[number];
};

export function planAuto(prng: Prng, nodes: readonly NodeId[], safetyMs: number): readonly AutoStep[] {
  const steps: AutoStep[] = [];
  for (let atMs = 0; atMs < safetyMs; atMs += prng.integer(0, prng.chance(0.5) ? 100 : STEP_MS_MAX)) {
    steps.push({
      atMs,
      node: prng.pick(nodes),
      kind: prng.pick<AutoStep["kind"]>(prng.chance(0.7) ? REQUESTS : FAULTS),
    });
  }
  return steps;
}
