/** Deliberate bugs in how layers get around a broken or slow link. See `deliberate-bugs.ts`. */
const FOUND = { breaks: "I27 pull availability", scenario: "pulls" } as const;

export const PULL_BUGS = [
  {
    name: "read layers only on direct links",
    file: "nodes/cluster/transfer/blob-paths.ts",
    correct: "const DETOURS_PER_MEMBER = 2",
    wrong: "const DETOURS_PER_MEMBER = 0",
    ...FOUND,
  },
  {
    name: "take a silent peer for one that holds nothing",
    file: "nodes/protocol/blob-fetch.ts",
    correct: "this.#isIncomplete = input.isIncomplete === true",
    wrong: "this.#isIncomplete = false",
    seed: 4,
    ...FOUND,
  },
  {
    name: "relay layers through a region that is never for them",
    file: "nodes/cluster/transfer/residency.ts",
    correct: "if (policy.neverRules.length === 0) return false",
    wrong: "return false",
    seed: 3,
    breaks: "never is obeyed",
    scenario: "pulls",
  },
] as const;
