/** Deliberate bugs in placement, `never` and write concern. See `deliberate-bugs.ts`. */
const PLACEMENT = "nodes/cluster/placement";

export const PLACEMENT_BUGS = [
  {
    name: "leave old images where they are after a policy edit",
    breaks: "placement follows the policy",
    file: `${PLACEMENT}/placement-map.ts`,
    correct: "rules: this.#rulesFingerprint().rules",
    wrong: "rules: []",
    scenario: "policies",
  },
  {
    name: "give up a copy after one failure",
    breaks: "placement follows the policy",
    file: `${PLACEMENT}/copy-queue.ts`,
    correct: "const isDone = await this.#attempt(job);",
    wrong: "const isDone = (await this.#attempt(job)) || true;",
    also: [{ file: `${PLACEMENT}/reconciler.ts`, correct: "pending.add(image);", wrong: "" }],
    seed: 36,
    scenario: "policies",
  },
  {
    name: "copy abroad right after an upgrade",
    breaks: "placement follows the policy",
    file: `${PLACEMENT}/placement-map.ts`,
    correct: 'current() === "new"',
    wrong: 'current() !== "unknown"',
    scenario: "calm",
  },
  {
    name: "confirm an image to a push before its blobs have arrived",
    breaks: "write concern is met",
    file: `${PLACEMENT}/hold-image.ts`,
    correct: "await this.#fetchMissing(request, deadline);",
    wrong: "",
    scenario: "policies",
  },
  {
    name: "let a HEAD end a push whose write concern is unmet",
    breaks: "write concern is met",
    file: `${PLACEMENT}/met-concerns.ts`,
    correct: "if (regions <= 1) return true;",
    wrong: "return true;",
    seed: 4,
    scenario: "retries",
  },
  {
    name: "accept pushes in a region that is never",
    breaks: "never is obeyed",
    file: "nodes/cluster/transfer/residency.ts",
    correct: "if (this.allows(repo)) return;",
    wrong: "return;",
    scenario: "policies",
  },
  {
    name: "never evict a blob that the policy bars",
    breaks: "I15 collection progress",
    file: "nodes/cluster/gc/surplus.ts",
    correct: 'reason === "cache" || barred.has(digest))',
    wrong: 'reason === "cache")',
    scenario: "lifecycle",
  },
] as const;
