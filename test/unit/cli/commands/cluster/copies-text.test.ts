import { expect, test } from "vitest";
import { copiesText } from "../../../../../nodes/cli/commands/copies-text.ts";
import type { CopiesJson } from "../../../../../shared/api/copies.ts";

const UNCOUNTED: CopiesJson = { awaitingFirstPolicy: false, stale: true, images: [], paused: [], unreachable: [] };

test("does not call a cluster healthy before its copies are counted", () => {
  expect(copiesText(UNCOUNTED)).toBe("\ncopies: not counted yet\n");
});

test("names the images that lack copies, and why none are being made", () => {
  const text = copiesText({
    awaitingFirstPolicy: true,
    stale: false,
    underReplicated: 3,
    unavailable: 1,
    images: [
      { image: "ci:v1", state: "unavailable", regions: [], minRegions: 1 },
      { image: "app:v1", state: "under-replicated", regions: ["us"], minRegions: 2 },
    ],
    paused: [{ node: "ap-1", reason: "its disk is nearly full" }],
    unreachable: ["eu-1"],
  });

  expect(text.trim().split("\n")).toEqual([
    "! copies: 3 images with too few copies, 1 with none; not counting eu-1",
    "  ci:v1: no copy on any reachable node",
    "  app:v1: too few copies, in us (1 of 2 regions)",
    "  and 2 more",
    "! ap-1 has paused copying: its disk is nearly full",
    expect.stringMatching(/^! this cluster was upgraded.*policy apply/),
  ]);
});
