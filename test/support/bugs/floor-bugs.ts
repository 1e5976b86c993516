/** Deliberate bugs in how deletes are forgotten. See `deliberate-bugs.ts`. */
const scenario = "forgetting";

export const FLOOR_BUGS = [
  {
    name: "raise the floor in one step",
    breaks: "a floor rises in two steps",
    file: "nodes/cluster/floor/raise-floor.ts",
    correct: "{ removable: new VersionVector(), known,",
    wrong: "{ removable: known, known,",
    scenario,
    seed: 2,
  },
  {
    name: "merge forgotten versions from the answer to a lookup",
    file: "nodes/storage/registers/floor-rows.ts",
    correct: "if (floor === undefined) return items;",
    wrong: "return items;",
    seed: 37,
    scenario,
  },
] as const;
