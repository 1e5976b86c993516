/** Draws the steps of the scenario `secrets`. Few names, so that the sides of a partition collide. */

import { parseNodeId } from "../../shared/cluster/identity.ts";
import type { Prng } from "../prng.ts";
import { FAULTS, MEMBER_CHANGES, REQUESTS, type SecretStep } from "./secret-steps.ts";
import type { Settings } from "./settings.ts";

const NAMES = ["hub", "mirror", "hook"];
const ROUND_MS = [6_000, 15_000, 30_000];

export function planSecrets(prng: Prng, drawn: Settings): Settings {
  const added = [parseNodeId("new-1"), parseNodeId("new-2")].map((name) => ({ name, region: "eu-west" as const }));
  const places = [...drawn.places.slice(0, 3), ...added].slice(0, 4).map((place) => ({ ...place, aheadMs: 0 }));
  const nodes = places.map(({ name }) => name);
  const secretSteps: SecretStep[] = [];
  for (let atMs = 0, checkMs = prng.pick(ROUND_MS); atMs < drawn.safetyMs; atMs += prng.integer(1, 1_500)) {
    const kinds = prng.pick<readonly SecretStep["kind"][]>([
      REQUESTS,
      REQUESTS,
      REQUESTS,
      FAULTS,
      FAULTS,
      MEMBER_CHANGES,
    ]);
    const node = prng.pick(kinds === MEMBER_CHANGES ? nodes.slice(1) : nodes);
    const crash = prng.chance(0.15) && { crashAfterMs: prng.pick([1, 5, 50, 300]) * prng.integer(1, 8) };
    const kind = atMs >= checkMs ? "check" : prng.pick(kinds);
    secretSteps.push({ atMs, kind, node, other: prng.pick(nodes), name: prng.pick(NAMES), ...crash });
    if (kind === "check") checkMs = atMs + prng.pick(ROUND_MS);
  }
  // A backup is made from the rows, which only a store without a journal has at every moment.
  return { ...drawn, places, secretSteps, isJournaled: false, opLogOpsMax: Math.max(40, drawn.opLogOpsMax) };
}
