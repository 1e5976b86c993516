/** Deliberate bugs in edges, waits for them, and exports. See `deliberate-bugs.ts`. */
const FOLLOW = "nodes/registry/follow";
const EXPORTS = "nodes/cluster/exports";
const scenario = "edges";

export const EDGE_BUGS = [
  {
    name: "move a followed tag before its layers have arrived",
    file: `${FOLLOW}/wanted-image.ts`,
    within: "#complete",
    correct: "await copier.copy(",
    wrong: "for (const tag of this.tags) await copier.moveTag(copy, tag, this.digest, false); await copier.copy(",
    breaks: "a served tag is whole",
    scenario,
  },
  {
    name: "follow a node of the hub that is behind",
    file: `${FOLLOW}/upstream-versions.ts`,
    correct: "if (hasSeen(listed.version, stored.version)) return false;",
    wrong: "return false;",
    breaks: "no tag goes back",
    scenario,
    seed: 3,
  },
  {
    name: "take what a node of the hub has never heard of for deleted",
    file: `${FOLLOW}/upstream-versions.ts`,
    correct: "? deleted : undefined",
    wrong: "? deleted : version",
    breaks: "nothing wanted is deleted",
    scenario,
    seed: 3,
  },
  {
    name: "call an edge current while it downloads",
    file: `${FOLLOW}/follower.ts`,
    correct: "unfinishedSinceMs } of repositories)",
    wrong: "unfinishedSinceMs } of [])",
    breaks: "current is true",
    scenario,
  },
  {
    name: "confirm an image to the hub that is only wanted",
    file: `${FOLLOW}/follow.ts`,
    within: "held",
    correct: "({ isHeld }) => isHeld",
    wrong: "() => true",
    breaks: "a wait for edges is true",
    scenario,
    seed: 63,
  },
  {
    name: "leave out images that are pinned by digest",
    file: `${FOLLOW}/comparison.ts`,
    within: "#followsUntagged",
    correct: "isHub(from.rule)",
    wrong: "false",
    breaks: "edges converge",
    scenario,
    seed: 2,
  },
  {
    name: "export a tag from a node that is behind",
    file: `${EXPORTS}/image-export.ts`,
    correct: "if (wasHere && this.#isRecent) return;",
    wrong: "return;",
    breaks: "no exported tag goes back",
    scenario,
    seed: 4,
  },
  {
    name: "forget to export a rollback",
    file: `${EXPORTS}/image-export.ts`,
    correct: "this.isDeferred = true;",
    wrong: "",
    breaks: "exports converge",
    scenario,
  },
] as const;
