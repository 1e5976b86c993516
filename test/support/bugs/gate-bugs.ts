/** Deliberate bugs in the security gate. See `deliberate-bugs.ts`. */
const GATE = "nodes/registry/security/gate";
const scenario = "gates";

export const GATE_BUGS = [
  {
    name: "serve an image while no scanner can be reached",
    file: `${GATE}/gate.ts`,
    correct: 'return found?.reason === "pending" ? this.#explainPending(repo, found) : found;',
    wrong:
      'return found?.reason === "pending" && this.#deps.firstScans.scannerState(repo) !== "reachable" ? undefined : found;',
    breaks: "no node serves what it blocks",
    scenario,
    seed: 10,
  },
  {
    name: "keep a cached decision after its grace period",
    file: `${GATE}/gate.ts`,
    correct: "nowMs < (decision?.inGrace?.graceEndsMs ?? Infinity)",
    wrong: "true",
    breaks: "no node serves what it blocks",
    scenario,
    seed: 2,
  },
  {
    name: "begin a grace period anew with each rescan",
    file: "nodes/cluster/scanning/finding-history.ts",
    correct: "Math.min(first.sinceMs, state.sinceMs)",
    wrong: "first.sinceMs && Math.max(first.sinceMs, state.sinceMs)",
    breaks: "no grace period is renewed",
    scenario,
    seed: 2,
  },
] as const;
