import { expect, test } from "vitest";
import {
  advance,
  comparisonMode,
  type FollowerEvent,
  type FollowerState,
  IDLE,
  type Images,
  mustDelayPrune,
} from "../../../nodes/registry/follow/follower-state.ts";
import type { Problem } from "../../../nodes/registry/follow/problems.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";

type Event = FollowerEvent<string>;

const TAGGED = [parseTag("v1")];
const NOTHING: Images = { newest: undefined, queued: new Set() };

const CHANGED: Event = { kind: "upstream-changed" };
const BLOCKED: Event = { kind: "newest-blocked" };
const INVALIDATED: Event = { kind: "invalidated", wallMs: 1 };
const BEGAN: Event = { kind: "comparison-began" };
const LISTED = { kind: "listed", scope: "listing", hasVersions: false, tagProblems: [] } as const;
const ENDED: Event = { kind: "comparison-ended", hasFailed: false };
const FAILED: Event = { kind: "comparison-ended", hasFailed: true };
const PRUNED: Event = { kind: "prune-ended", images: NOTHING };

function after(events: readonly Event[]): FollowerState<string> {
  return events.reduce<FollowerState<string>>(advance, IDLE);
}

function queued(tags: typeof TAGGED, hasFailed: boolean): Images {
  return { ...NOTHING, queued: new Set([{ tags, hasFailed }]) };
}

function newest(kind: Problem["kind"], { tags = TAGGED, hasArrived = false } = {}): Images {
  const problem = { kind, repository: parseRepositoryName("app"), message: "", sinceMs: 0 };
  return { ...NOTHING, newest: { tags, hasArrived, problem } };
}

test.each<[string, readonly Event[], string]>([
  ["an event", [CHANGED], "change"],
  ["a local delete", [INVALIDATED], "round"],
  ["a local delete that a comparison has seen", [INVALIDATED, BEGAN, ENDED], "change"],
  ["a local delete during a comparison", [BEGAN, INVALIDATED, ENDED], "round"],
  ["a failed comparison", [BEGAN, FAILED], "round"],
  ["a blocked release", [BLOCKED], "substitute"],
  ["a blocked release that a comparison has seen", [BLOCKED, BEGAN, ENDED], "change"],
  ["a blocked release and a local delete", [BLOCKED, INVALIDATED], "round"],
  ["a blocked release while an event's second comparison is owed", [CHANGED, BEGAN, ENDED, BLOCKED], "change"],
  ["a blocked release after both", [CHANGED, BEGAN, ENDED, BEGAN, ENDED, BLOCKED], "substitute"],
])("the comparison after %s has its mode, and a round or a forced one keeps its own", (_, events, mode) => {
  const modes = (["change", "round", "forced"] as const).map((occasion) => comparisonMode(after(events), occasion));

  expect(modes).toEqual([mode, "round", "forced"]);
});

test.each<[string, Images, boolean]>([
  ["no job", NOTHING, false],
  ["the job of a tagged image", queued(TAGGED, false), true],
  ["the job of an untagged image", queued([], false), false],
  ["the retry of a tagged image", queued(TAGGED, true), false],
  ["a newest release whose upstream is unreachable", newest("unreachable"), true],
  ["a newest release whose upstream limits the rate", newest("limited"), true],
  ["a newest release that is missing upstream", newest("missing"), true],
  ["a newest release that exceeds the quota", newest("quota"), false],
  ["a newest release that has arrived", newest("unreachable", { hasArrived: true }), false],
  ["a newest image without a tag", newest("unreachable", { tags: [] }), false],
])("whether pruning waits for %s", (_, images, isDelayed) => {
  expect(mustDelayPrune(images)).toBe(isDelayed);
});

test.each<[string, readonly Event[], boolean]>([
  ["a comparison", [BEGAN, LISTED, ENDED], true],
  ["a comparison that got no listing", [BEGAN, LISTED, ENDED, BEGAN, FAILED], false],
  ["the start of the next comparison", [BEGAN, LISTED, ENDED, BEGAN], false],
  ["a lagging listing without versions", [{ ...LISTED, tagProblems: [{ kind: "outdated" }] }], false],
  ["a lagging listing with versions", [{ ...LISTED, hasVersions: true, tagProblems: [{ kind: "outdated" }] }], true],
  ["a listing with another problem", [{ ...LISTED, tagProblems: [{ kind: "missing" }] }], true],
  ["a prune", [LISTED, { kind: "prune-began", images: NOTHING }], false],
  ["a prune beside an untagged image's job", [LISTED, { kind: "prune-began", images: queued([], false) }], false],
  ["a prune beside a tagged image's retry", [LISTED, { kind: "prune-began", images: queued(TAGGED, true) }], true],
  ["a stop", [LISTED, { kind: "stopped" }], false],
])("whether a prune is owed after %s", (_, events, isOwed) => {
  expect(after(events).toPrune).toBe(isOwed ? "listing" : undefined);
});

test.each<[string, readonly Event[], number | undefined]>([
  ["a comparison and its prune", [BEGAN, ENDED, PRUNED], undefined],
  ["a comparison alone", [BEGAN, ENDED], 1],
  [
    "a later job and a later delete",
    [
      { kind: "job-queued", wallMs: 2 },
      { kind: "invalidated", wallMs: 3 },
    ],
    1,
  ],
  ["a job after the prune", [BEGAN, ENDED, PRUNED, { kind: "job-queued", wallMs: 2 }], 2],
  ["a prune before the comparison", [PRUNED], 1],
  ["a prune during the comparison", [BEGAN, PRUNED], 1],
  ["a prune after a failed comparison", [BEGAN, FAILED, PRUNED], 1],
  ["a prune while a substitute is needed", [BEGAN, ENDED, BLOCKED, PRUNED], 1],
  [
    "a prune during which a release was queued",
    [BEGAN, ENDED, { kind: "prune-ended", images: queued(TAGGED, false) }],
    1,
  ],
])("since when an invalidated repository is unfinished after %s", (_, events, sinceMs) => {
  expect(after([INVALIDATED, ...events]).unfinishedSinceMs).toBe(sinceMs);
});
