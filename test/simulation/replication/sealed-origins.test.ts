/** Nodes that start while a member is out of reach, and so go on under a new origin. */
import { expect, test } from "vitest";
import { bothWays } from "../../../cluster-sim/faults/lines.ts";
import { runStory } from "../../../cluster-sim/runner/run.ts";
import { ask, every, N1, N2, N3, push, sees, told } from "../../../cluster-sim/stories/telling.ts";

test("the other side of a cut does not say that it is up to date before it has what the sealed origin wrote", async () => {
  const story = told(1, {
    forMs: 30_000,
    trafficMs: 0,
    // A long catch-up session.
    settings: { opLogOpsMax: 16, isChopped: true, bytesPerSecond: 10_000 },
    faults: [
      { kind: "cut", shape: "isolated", atMs: 1_000, forMs: 24_000, lines: bothWays([N3], [N1, N2]) },
      { kind: "exit", node: N1, atMs: 12_000, forMs: 500 },
    ],
    work: [
      ...every({ fromMs: 2_000, everyMs: 100, count: 60 }, (atMs, index) => push(atMs, N1, index)),
      push(22_000, N1, 60),
      ...every({ fromMs: 25_000, everyMs: 100, count: 40 }, (atMs) => ask("look", atMs, N3)),
    ],
  });

  expect((await runStory(story)).findings).toEqual([]);
});

test("a restored node reuses no sequence number that only a member knows which its backup lists as gone", async () => {
  const story = told(1, {
    forMs: 35_000,
    trafficMs: 0,
    faults: [
      { kind: "leave", node: N3, atMs: 1_000, forMs: 5_000 },
      { kind: "cut", shape: "isolated", atMs: 14_000, forMs: 4_000, lines: bothWays([N2], [N1, N3]) },
      { kind: "exit", node: N3, atMs: 17_000, forMs: 15_000 },
      { kind: "restore", node: N1, atMs: 17_000, forMs: 2_000, imageAtMs: 5_000 },
    ],
    work: [push(15_000, N1, 1), push(30_000, N1, 2)],
  });

  expect((await runStory(story)).findings).toEqual([]);
});

test("pulls that are under way while a node takes its new origin do not fail", async () => {
  const pulls = { fromMs: 19_500, everyMs: 30, count: 30 };
  const story = told(1, {
    forMs: 23_000,
    trafficMs: 0,
    faults: [
      { kind: "exit", node: N3, atMs: 8_000, forMs: 14_000 },
      { kind: "exit", node: N1, atMs: 9_000, forMs: 1_000 },
    ],
    work: [
      ...every({ ...pulls, fromMs: 1_000 }, (atMs, index) => push(atMs, N2, index, { tag: `v${index}` })),
      push(20_000, N1, 99),
      ...every(pulls, (atMs, index) => ask("pull", atMs, N1, { client: `${index}`, tag: `v${index}`, ends: "ok" })),
    ],
  });

  expect((await runStory(story)).findings).toEqual([]);
});

test.for([
  { when: "all members answer", downMs: 2_000, seals: undefined },
  { when: "a member is down", downMs: 17_000, seals: 1 },
])("an origin is kept only if it was confirmed: $when", async ({ downMs, seals }) => {
  const story = told(1, {
    faults: [
      { kind: "exit", node: N3, atMs: 2_000, forMs: downMs },
      { kind: "exit", node: N1, atMs: 3_000, forMs: 500 },
    ],
  });

  const { findings, probes } = await runStory(story);

  expect([findings, probes["an origin sealed on suspicion"]]).toEqual([[], seals]);
});

test("nodes that restart inside a cut accept pushes from their first moment, and all agree after it", async () => {
  const story = told(1, {
    faults: [
      { kind: "cut", shape: "isolated", atMs: 2_000, forMs: 12_000, lines: bothWays([N1], [N2, N3]) },
      { kind: "crash", node: N1, atMs: 3_000, forMs: 500 },
      { kind: "exit", node: N2, atMs: 3_000, forMs: 500 },
    ],
    work: [
      push(3_700, N1, 1, { tag: "one" }),
      push(3_700, N2, 2, { tag: "two" }),
      sees(6_500, N1, 1, { tag: "one" }),
      sees(6_500, N2, 2, { tag: "two" }),
      sees(19_000, N3, 1, { tag: "one" }),
      sees(19_000, N1, 2, { tag: "two" }),
    ],
  });

  expect((await runStory(story)).findings).toEqual([]);
});

test("a restored node reuses no sequence number that only an evicted node knows, which had run on", async () => {
  const story = told(1, {
    forMs: 35_000,
    trafficMs: 0,
    faults: [
      { kind: "evict", node: N3, by: N1, atMs: 1_000, forMs: 33_000 },
      { kind: "cut", shape: "isolated", atMs: 14_000, forMs: 4_000, lines: bothWays([N2], [N1, N3]) },
      { kind: "exit", node: N3, atMs: 17_000, forMs: 15_000 },
      { kind: "restore", node: N1, atMs: 17_000, forMs: 2_000, imageAtMs: 5_000 },
    ],
    work: [push(15_000, N1, 1), push(30_000, N1, 2)],
  });

  expect((await runStory(story)).findings).toEqual([]);
});
