/** Draws the steps of the scenarios `accounts`, `logouts` and `oidc`. Few names and repositories, so that the sides of a cut collide. */
import { type NodeId, parseNodeId } from "../../shared/cluster/identity.ts";
import type { Prng } from "../prng.ts";
import {
  type AccountStep,
  FAULTS,
  GROUP_REQUESTS,
  MEMBER_REQUESTS,
  REQUESTS,
  type RequestKind,
  SETUPS,
} from "./account-step.ts";
import type { Settings } from "./settings.ts";

export const NAMES = ["alice", "bob"] as const;
export const REPOS = ["a", "b", "c"] as const;

/** The first node is never wiped, so the cluster survives. This one is no member at first; its first wipe is its join. */
export const NEWCOMER = parseNodeId("new");

export function planAccounts(prng: Prng, drawn: Settings, scenario: "accounts" | "logouts" | "oidc"): Settings {
  const places = [...drawn.places.slice(0, 3), { name: NEWCOMER, region: "eu-west", aheadMs: 0 } as const];
  const nodes = places.map(({ name }) => name);
  const accountSteps: AccountStep[] = [];
  for (let fromMs = 0; fromMs < drawn.safetyMs;) {
    const toMs = Math.min(drawn.safetyMs, fromMs + prng.pick([3_000, 6_000, 12_000]));
    const ofGroup = planGroupRound(prng.branch(`group from ${fromMs}`), nodes, fromMs, toMs);
    const ofFiles = planFileRound(prng.branch(`files from ${fromMs}`), nodes, fromMs, toMs);
    const logouts =
      scenario === "logouts" ? planLogouts(prng.branch(`logouts from ${fromMs}`), nodes, fromMs, toMs) : [];
    const rules = scenario === "oidc" ? planRules(prng.branch(`rules from ${fromMs}`), nodes, fromMs, toMs) : [];
    const round = [...planRound(prng, nodes, fromMs, toMs), ...ofGroup, ...ofFiles, ...logouts, ...rules];
    accountSteps.push(...round.toSorted((left, right) => left.atMs - right.atMs));
    fromMs = toMs;
  }
  return { ...drawn, places, accountSteps, opLogOpsMax: Math.max(40, drawn.opLogOpsMax) };
}

/** Each round has only some kinds of request: with all of them, one side's removals would end whatever the other did. */
function* planRound(prng: Prng, nodes: readonly NodeId[], fromMs: number, toMs: number): Generator<AccountStep> {
  const kindsAt = new Map(nodes.map((node) => [node, REQUESTS.filter(() => prng.chance(0.3))]));
  const faultShare = prng.pick([0.05, 0.2]);
  const fault = (atMs: number, kind: (typeof FAULTS)[number]): AccountStep => {
    const node = prng.pick(kind === "wipe" ? nodes.slice(1) : nodes);
    const from = nodes.filter((other) => other !== node && prng.chance(0.85));
    return { atMs, node, kind, from, setup: prng.pick(SETUPS.filter((one) => node !== NEWCOMER || one !== "auth")) };
  };

  yield fault(fromMs, prng.pick(["cut", "cut", "wipe"]));
  for (let atMs = fromMs; atMs < toMs; atMs += prng.integer(1, 400)) {
    const node = prng.pick(nodes);
    const kind = prng.pick<RequestKind>(["grant", ...(kindsAt.get(node) ?? [])]);
    yield prng.chance(faultShare)
      ? fault(atMs, prng.pick(FAULTS))
      : { atMs, node, kind, name: prng.pick(NAMES), repo: prng.pick(REPOS) };
  }
  yield { atMs: toMs, node: NEWCOMER, kind: "check" };
}

/** Beside the other requests, so that those are no rarer for it. */
function* planGroupRound(prng: Prng, nodes: readonly NodeId[], fromMs: number, toMs: number): Generator<AccountStep> {
  const offered: readonly RequestKind[] = prng.chance(0.6) ? MEMBER_REQUESTS : GROUP_REQUESTS;
  const kindsAt = new Map(nodes.map((node) => [node, offered.filter(() => prng.chance(0.4))]));
  for (let atMs = fromMs; atMs < toMs; atMs += prng.integer(1, 800)) {
    const node = prng.pick(nodes);
    const kinds = kindsAt.get(node) ?? [];
    if (kinds.length > 0) yield { atMs, node, kind: prng.pick(kinds), name: prng.pick(NAMES), repo: prng.pick(REPOS) };
  }
}

/** Applies access files, which are called like the accounts, in half of the rounds. */
function* planFileRound(prng: Prng, nodes: readonly NodeId[], fromMs: number, toMs: number): Generator<AccountStep> {
  if (prng.chance(0.5)) return;
  for (let atMs = fromMs; atMs < toMs; atMs += prng.integer(1, 1_000)) {
    yield { atMs, node: prng.pick(nodes), kind: "apply-file", name: prng.pick(NAMES), repo: "" };
  }
}

function* planLogouts(prng: Prng, nodes: readonly NodeId[], fromMs: number, toMs: number): Generator<AccountStep> {
  for (let atMs = fromMs; atMs < toMs; atMs += prng.integer(1, 600)) {
    yield { atMs, node: prng.pick(nodes), kind: "logout", name: prng.pick(NAMES), repo: "" };
  }
}

function* planRules(prng: Prng, nodes: readonly NodeId[], fromMs: number, toMs: number): Generator<AccountStep> {
  for (let atMs = fromMs; atMs < toMs; atMs += prng.integer(1, 1_000)) {
    yield { atMs, node: prng.pick(nodes), kind: "apply-rules", name: "", repo: "" };
  }
}
