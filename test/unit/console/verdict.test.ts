import { expect, test } from "vitest";
import { verdictBadges } from "../../../nodes/console/repositories/verdict.ts";
import { summaryOf } from "../../../nodes/registry/browse/summarize-scan.ts";
import type { PlatformScanJson, ScanJson } from "../../../shared/api/scans.ts";

const counts = { critical: 0, high: 0, medium: 0, low: 0, unknown: 0 };
const OLD: PlatformScanJson = { digest: "d", status: "scanned" };
const WHOLE = { ...OLD, gaps: [] };

test.each<[string, Partial<ScanJson>]>([
  ["clean", {}],
  ["not scanned", { status: "unscanned" }],
  ["scan pending", { status: "pending" }],
  ["scan failed", { status: "failed" }],
  ["not an image", { status: "not-applicable" }],
  ["incomplete", { platforms: [WHOLE, { ...OLD, gaps: [{ kind: "partial", message: "a.jar" }] }] }],
  ["incomplete", { platforms: [OLD] }],
  ["blocked", { gate: { blocked: true } }],
  ["would be blocked", { gate: { blocked: false, warning: "it is not signed" } }],
  ["2 high, scan failed", { status: "failed", counts: { ...counts, high: 2, low: 9 } }],
])("a list says %j for %j", (expected, scan) => {
  const badges = verdictBadges(summaryOf({ digest: "d", status: "scanned", counts, platforms: [WHOLE], ...scan }));

  expect(badges.map(({ label }) => label).join(", ")).toBe(expected);
});

test("a list does not call an image clean when the node cannot tell", () => {
  expect(verdictBadges(undefined)).toEqual([{ label: "no response", tone: "neutral" }]);
});
