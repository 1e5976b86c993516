/** Draws the steps of the scenario `accounts`. Few names and repositories, so that the sides of a cut collide. */
import { parseNodeId } from "../../shared/cluster/identity.ts";
import type { Prng } from "../prng.ts";
import type { Settings } from "../runner/settings.ts";
import { type AccountStep, FAULTS, REQUESTS, SETUPS } from "./account-step.ts";

export const NAMES = ["alice", "bob"] as const;
export const REPOS = ["a", "b", "c"] as const;

/** The first node is never wiped, so the cluster survives. This one is no member at first; its first wipe is its join. */
export const NEWCOMER = parseNodeId("new");

export function planAccounts(prng: Prng, drawn: Settings): Settings {
  const places = [...drawn.places.slice(0, 3), { name: NEWCOMER, region: "eu-west", aheadMs: 0 } as const];
  const nodes = places.map(({ name }) => name);
  const faultShare = prng.pick([0.08, 0.2]);
  const accountSteps: AccountStep[] = [];
  for (let atMs = 0; atMs < drawn.safetyMs; atMs += prng.integer(1, 300)) {
    if (prng.chance(faultShare)) {
      const kind = prng.pick(FAULTS);
      const node = prng.pick(kind === "wipe" ? nodes.slice(1) : nodes);
      const from = nodes.filter((other) => other !== node && prng.chance(0.85));
      const setup = prng.pick(SETUPS.filter((one) => node !== NEWCOMER || one !== "auth"));
      accountSteps.push({ atMs, node, kind, from, setup });
    } else {
      accountSteps.push({
        atMs,
        node: prng.pick(nodes),
        kind: prng.pick(REQUESTS),
        name: prng.pick(NAMES),
        repo: prng.pick(REPOS),
      });
    }
  }
  return { ...drawn, places, accountSteps, opLogOpsMax: Math.max(40, drawn.opLogOpsMax) };
}
