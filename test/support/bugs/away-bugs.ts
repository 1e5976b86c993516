/** Deliberate bugs in how clean-up goes on while a member is absent. See `deliberate-bugs.ts`. */
const LOST_LAYER = { file: "nodes/cluster/absence/freeze.ts", breaks: "I13 blob liveness", scenario: "away" } as const;

export const AWAY_BUGS = [
  {
    name: "skip the refreeze after a contact with an absent member",
    correct: "this.#pass.isOutdated = true;",
    wrong: "return;",
    seed: 12,
    ...LOST_LAYER,
  },
  {
    name: "let a copy not inherit the frozen mark of another node",
    correct: "[...answers.values(), await this.answer(query)].flat()",
    wrong: "await this.answer(query)",
    seed: 25,
    ...LOST_LAYER,
  },
  {
    name: "let a returning member replay the push of a collected image",
    correct: "if (settled !== undefined) await this.#trimLogs(settled);",
    wrong: "",
    seed: 14,
    ...LOST_LAYER,
  },
] as const;
