import { expect, test } from "vitest";
import { alertsText } from "../../../../../nodes/cli/commands/alerts-text.ts";
import { copiesText } from "../../../../../nodes/cli/commands/copies-text.ts";
import type { CopiesJson } from "../../../../../shared/api/copies.ts";
import { copyAlerts } from "../../../../../shared/status/image-alerts.ts";

const UNCOUNTED: CopiesJson = { awaitingFirstPolicy: false, stale: true, images: [], paused: [], unreachable: [] };

test("does not call a cluster healthy before its copies are counted", () => {
  expect(copiesText(UNCOUNTED)).toBe("\ncopies: not counted yet\n");
});

test("names the images that lack copies, and why none are being made", () => {
  const copies: CopiesJson = {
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
  };

  const text = copiesText(copies) + alertsText(copyAlerts(copies));

  expect(text.split("\n").filter(Boolean)).toEqual([
    "copies: 3 images with too few copies, 1 with none; not counting eu-1",
    "! 1 image unavailable",
    "    ci:v1: no copy on any reachable node",
    "! 3 images with too few copies",
    "    app:v1: too few copies, in us (1 of 2 regions)",
    "    and 2 more; meridian copies lists all",
    "! ap-1 has paused copying: its disk is nearly full",
    expect.stringMatching(/^! this cluster was upgraded.*policy apply/),
  ]);
});
