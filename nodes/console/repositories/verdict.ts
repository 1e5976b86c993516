import type { ScanSummaryJson } from "../../../shared/api/images.ts";
import { SEVERITY_TONES, type Tone } from "../ui/format.ts";

type Badge = { readonly label: string; readonly tone: Tone };

const STATUSES = {
  pending: { label: "scan pending", tone: "neutral" },
  failed: { label: "scan failed", tone: "warn" },
  unscanned: { label: "not scanned", tone: "neutral" },
  scanned: { label: "incomplete", tone: "warn" },
  "not-applicable": { label: "not an image", tone: "neutral" },
} as const;

/** Badges for the security gate's decision, the worst findings, and an incomplete scan. */
export function verdictBadges(scan: ScanSummaryJson | undefined): readonly Badge[] {
  if (scan === undefined) return [{ label: "no response", tone: "neutral" }];
  const counts: Readonly<Record<string, number>> = scan.counts ?? {};
  const worst = Object.entries(SEVERITY_TONES).find(([severity]) => (counts[severity] ?? 0) > 0);

  const badges: Badge[] = [];
  if (scan.gate?.blocked === true) badges.push({ label: "blocked", tone: "bad" });
  else if (scan.gate?.warning !== undefined) badges.push({ label: "would be blocked", tone: "warn" });
  if (worst !== undefined) badges.push({ label: `${counts[worst[0]] ?? 0} ${worst[0]}`, tone: worst[1] });
  if (!scan.isComplete) badges.push(STATUSES[scan.status]);
  return badges.length > 0 ? badges : [{ label: "clean", tone: "good" }];
}
