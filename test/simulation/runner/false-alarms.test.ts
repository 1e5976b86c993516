/** Stories in which the nodes do right, and which a checker or the simulated operator once got wrong. */
import { describe, expect, test } from "vitest";
import type { Fault } from "../../../cluster-sim/faults/faults.ts";
import { bothWays } from "../../../cluster-sim/faults/lines.ts";
import { type RunOutcome, runStory } from "../../../cluster-sim/runner/run.ts";
import { ask, every, N1, N2, N3, N4, push, type Telling, told } from "../../../cluster-sim/stories/telling.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";

async function run(telling: Telling): Promise<RunOutcome> {
  return await runStory(told(1, { forMs: 5_000, trafficMs: 0, ...telling }));
}

function leave(node: NodeId, atMs: number, isForGood: boolean): Fault {
  return { kind: "leave", node, atMs, forMs: 300, isForGood };
}

describe("the checkers accept", () => {
  test("that a tag keeps its value when the manifest of the next is lost with its only disk", async () => {
    const lines = bothWays([N1], [N2, N3]);
    const { findings } = await run({
      faults: [
        { kind: "cut", shape: "isolated", atMs: 1_500, forMs: 3_000, lines, planes: ["blobs"] },
        { kind: "die", node: N1, atMs: 3_000 },
      ],
      work: [push(100, N2, 1), ask("push-large", 2_000, N1, { number: 2 })],
    });

    expect(findings).toEqual([]);
  });

  test("a refusal of a full disk that has recovered when the client gets it", async () => {
    const { findings, requests } = await run({
      settings: { commitMsMax: 0 },
      faults: [{ kind: "ailment", name: "full", node: N1, atMs: 1_000, forMs: 3, ailment: { isFull: true } }],
      work: every({ fromMs: 1_000, everyMs: 0.5, count: 24 }, (atMs, number) =>
        ask("push-image", atMs, N1, { client: `${number}`, number }),
      ),
    });

    expect(findings).toEqual([]);
    expect(requests["ill"]).toBeGreaterThan(0);
  });

  test("a node that is restored twice, to an origin that it had given up", async () => {
    const { findings } = await run({
      forMs: 16_000,
      faults: [3_000, 9_000].map((atMs) => ({ kind: "restore", node: N1, atMs, forMs: 1_000, imageAtMs: 1_000 })),
      work: [100, 2_000, 6_000, 11_000, 15_000].map((atMs, number) => ask("push-image", atMs, N1, { number })),
    });

    expect(findings).toEqual([]);
  });

  test("that the last node of a region leaves while it is evicted", async () => {
    const { findings } = await run({
      settings: { operatorMs: 1_000, isUpgraded: false },
      faults: [{ kind: "evict", node: N3, by: N1, atMs: 1_000, forMs: 3_500 }, leave(N3, 2_000, false)],
    });

    expect(findings).toEqual([]);
  });

  test("the links of a node that is cut off while it dials the old and new addresses of moved nodes", async () => {
    const moved = [N2, N3, N4];
    const { findings } = await run({
      nodes: 4,
      forMs: 30_000,
      faults: [
        ...moved.map((node): Fault => ({ kind: "move", node, atMs: 1_000, forMs: 300 })),
        { kind: "cut", shape: "isolated", atMs: 1_600, forMs: 25_000, lines: bothWays([N1], moved) },
        { kind: "exit", node: N1, atMs: 3_000, forMs: 300 },
      ],
    });

    expect(findings).toEqual([]);
  });

  test("fourteen nodes that judge the delete of a node whose clock is an hour ahead, after another has left", async () => {
    // Two nodes get the delete through relays. While they lack it, the barrier of each other node takes 3 s to fail.
    const { findings } = await run({
      nodes: Array.from({ length: 15 }, (_, index) => (index > 0 && index < 6 ? "us-east" : "eu-west")),
      aheadMs: [3_600_000],
      forMs: 1_000,
      faults: [leave(N4, 0, true)],
      work: [push(0, N1, 1), ask("delete-manifest", 500, N1, { ends: "ok" })],
    });

    expect(findings).toEqual([]);
  });
});

describe("the simulated operator", () => {
  test("admits a node again that was stopped for long just as it had left", async () => {
    const { findings } = await run({
      forMs: 17_000,
      faults: [leave(N3, 1_000, false), { kind: "stop", node: N3, atMs: 1_100, forMs: 15_000 }],
    });

    expect(findings).toEqual([]);
  });

  test("does not admit an evicted node while it leaves for good", async () => {
    const { findings, lines } = await run({
      faults: [{ kind: "evict", node: N3, by: N1, atMs: 1_000, forMs: 1_450 }, leave(N3, 2_000, true)],
    });

    expect(findings).toEqual([]);
    expect(lines).toContainEqual(expect.stringMatching(/n3 +has left for good/));
  });
});

test("no fault corrupts a copy whose only spare is on a node that is leaving", async () => {
  const { findings } = await run({
    forMs: 9_000,
    faults: [
      leave(N3, 1_000, true),
      ...[N1, N2].map((node): Fault => ({ kind: "rot", node, atMs: 3_350, share: 1 })),
      // Empties the caches in memory.
      ...[N1, N2].map((node): Fault => ({ kind: "exit", node, atMs: 5_000, forMs: 300 })),
    ],
    work: [push(100, N3, 1), ask("pull", 8_000, N1, { ends: "ok" })],
  });

  expect(findings).toEqual([]);
});
