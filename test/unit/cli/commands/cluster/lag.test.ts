import { expect, test } from "vitest";

import { lagText } from "../../../../../nodes/cli/commands/cluster/lag.ts";

test("a node whose lag could not be queried is marked, and the mark is explained", () => {
  const [eu, us] = [
    { node: "eu-1", region: "eu" },
    { node: "us-1", region: "us" },
  ];
  const entries = [
    { source: eu.node, sourceRegion: eu.region, target: us.node, targetRegion: us.region },
    { source: us.node, sourceRegion: us.region, target: eu.node, targetRegion: eu.region, pendingOps: 0, lagMs: 0 },
  ];

  expect(lagText({ entries }).split("\n")).toEqual([
    "from\\to  us-1  eu-1",
    "us-1     -     0s",
    "eu-1     ?     -",
    "?: this node did not answer",
    "",
  ]);
});

test("a node shows no lag of zero behind one that it cannot reach", () => {
  const pair = { source: "us-1", sourceRegion: "us", target: "eu-1", targetRegion: "eu", reachable: false };

  expect(lagText({ entries: [{ ...pair, pendingOps: 0, lagMs: 0 }] })).toContain("us-1     ✗     -\n");
  expect(lagText({ entries: [{ ...pair, pendingOps: 3, lagMs: 2_000 }] })).toContain("✗ 2s/3");
});
