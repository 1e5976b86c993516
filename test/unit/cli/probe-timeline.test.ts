import { expect, test } from "vitest";
import { Timeline } from "../../../nodes/cli/probe/timeline.ts";

const ROUND_MS = 500;
const ANSWERS_IN_ROUND = 10;

/**
 * Plays one round of a watch for each word: the nodes that answer it in turn, `!` after a node whose check is red, or
 * `-` for a round that fails. Failures are reported last, as at a hung node.
 */
function play(script: string) {
  const timeline = new Timeline();
  const lines: string[] = [];
  const rounds = script.split(" ").map((word, round) => ({ word, startedMs: round * ROUND_MS }));
  for (const { word, startedMs } of rounds.toSorted(
    (left, right) => Number(left.word === "-") - Number(right.word === "-"),
  )) {
    const nodes = word.match(/[a-z]/g) ?? [];
    for (let at = 0; at < ANSWERS_IN_ROUND && nodes.length > 0; at += 1) {
      const node = nodes[at % nodes.length] ?? "";
      lines.push(...timeline.recordResponse({ node, region: "r" }, startedMs + at));
      lines.push(...timeline.recordHealth(node, !word.includes(`${node}!`), startedMs + at));
    }
    const cause = word === "-" ? "refused" : undefined;
    timeline.recordAttempt({ operation: "push", startedMs, endedMs: startedMs + 100, cause });
    timeline.recordAttempt({ operation: "pull", startedMs, endedMs: startedMs + 50, cause });
  }
  return { lines, ...timeline.summary() };
}

test("a drain takes from the first red check to the first answer of the next node", () => {
  const { lines, moves, interruptions } = play("a a! a! a! b b b b");

  expect(lines).toEqual([
    "a in region r answers",
    "the health check of a is red",
    "b in region r answers",
    "a no longer answers",
  ]);
  expect(moves).toEqual([{ from: "a", to: "b", atMs: 2000, after: "red check", tookMs: 1500 }]);
  expect(interruptions).toEqual([]);
});

test("the loss of a node takes from the first failed request until a push and a pull have succeeded", () => {
  const { moves, interruptions, failures, pushes } = play("a a - - - b");

  expect(moves).toEqual([{ from: "a", to: "b", atMs: 2500, after: "failed request", tookMs: 1600 }]);
  expect(interruptions).toEqual([{ atMs: 1000, tookMs: 1600, failed: 6 }]);
  expect([failures, pushes]).toEqual([[{ cause: "refused", count: 6 }], { total: 6, failed: 3 }]);
});

test("nodes that take turns are no move", () => {
  const { lines, moves } = play("abc abc abc abc abc abc abc abc");

  expect([lines.length, moves]).toEqual([3, []]);
});

test("a dead node that stays in rotation makes one interruption, which lasts until its last failure", () => {
  const { moves, interruptions } = play("ab ab - b - b b - b b");

  expect(interruptions).toEqual([{ atMs: 1000, tookMs: 3100, failed: 6 }]);
  expect(moves).toEqual([{ from: "a", to: "b", atMs: 509, after: "failed request", tookMs: 3100 }]);
});

test("failures far apart are two interruptions, and one that lasts to the end has no duration", () => {
  expect(play("a - a a a a a a a - -").interruptions).toEqual([
    { atMs: 500, tookMs: 600, failed: 2 },
    { atMs: 4500, tookMs: undefined, failed: 4 },
  ]);
});

test("a move without a sign of trouble has no time, even after a check that was red for a while", () => {
  expect(play("a! a a b b").moves).toEqual([{ from: "a", to: "b", atMs: 1500, after: undefined, tookMs: undefined }]);
});
