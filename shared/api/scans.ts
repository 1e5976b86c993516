/** The vulnerability scan of an image, and the security gate's decision. */
import { type Static, Type } from "typebox";
import { defineEndpoints } from "./endpoint.ts";

import { count, flag, listOf, oneOf, optionalList, optionalText, strictObject, text } from "./fields.ts";

/** From the most severe down. */
export const SEVERITIES = ["critical", "high", "medium", "low", "unknown"] as const;
export type Severity = (typeof SEVERITIES)[number];

/** An OCI index gets the first status in this list that any of its platform images has. */
export const SCAN_STATUSES = ["pending", "failed", "unscanned", "scanned", "not-applicable"] as const;

const STATUS = oneOf(
  SCAN_STATUSES,
  "pending: a node will scan it; unscanned: no node can; not-applicable: not a container image.",
);

export const SeverityCountsSchema = Type.Record(Type.Enum(SEVERITIES), count("Distinct vulnerabilities."));
export type SeverityCounts = Static<typeof SeverityCountsSchema>;

export const FindingSchema = Type.Object({
  id: text("Such as CVE-2024-3094."),
  severity: Type.Enum(SEVERITIES),
  package: Type.String(),
  installedVersion: Type.String(),
  fixedVersion: optionalText("Absent if there is no fix."),
  title: optionalText("A summary."),
  url: optionalText("Where to read more; always https."),
  ignored: Type.Optional(flag("The policy has an exception for it.")),
});
export type Finding = Static<typeof FindingSchema>;

const ScanGapSchema = Type.Object({
  kind: text("unsupported: no advisories apply; expired: the OS is end-of-life; partial: a part was not read."),
  message: Type.String(),
});
export type ScanGap = Static<typeof ScanGapSchema>;

export const ScanGapsSchema = listOf(
  ScanGapSchema,
  "What the scan could not assess. An image without findings is clean only if this is empty.",
);

export function formatGaps(gaps: readonly ScanGap[]): string {
  return gaps.map(({ kind, message }) => `${kind}: ${message}`).join("; ");
}

const PlatformScanSchema = Type.Object({
  digest: Type.String(),
  platform: optionalText("Such as linux/amd64, if an index names it."),
  status: STATUS,
  reason: optionalText("Why there is no result, why it is incomplete or out of date, or why `findings` is absent."),
  isRequested: Type.Optional(flag("A new scan was requested, and has not ended.")),
  scannedAt: optionalText("When it was last scanned."),
  scannedBy: optionalText("The node that scanned it."),
  counts: Type.Optional(SeverityCountsSchema),
  gaps: Type.Optional(ScanGapsSchema),
  findings: optionalList(FindingSchema, "The most severe first."),
  report: optionalText("Digest of the referrer that holds the scanner's report."),
  sbom: optionalText("Digest of the referrer that holds the CycloneDX SBOM."),
});
export type PlatformScanJson = Static<typeof PlatformScanSchema>;

export const ScanSchema = Type.Object({
  image: Type.String(),
  digest: Type.String(),
  status: STATUS,
  counts: Type.Optional(SeverityCountsSchema),
  platforms: listOf(PlatformScanSchema, "One entry, or one for each image of an index."),
  gate: Type.Optional(
    Type.Object(
      {
        blocked: Type.Boolean(),
        isWaiting: Type.Optional(flag("Pulls wait for the first scan.")),
        reason: optionalText("The error message that a client gets."),
        warning: optionalText("Why it is blocked after its grace period, or would be if its rule were enforced."),
        graceEndsAt: optionalText("When its grace period ends."),
      },
      { description: "Absent if no security rule and no ban applies to the repository." },
    ),
  ),
});
export type ScanJson = Static<typeof ScanSchema>;

export const ScanQuerySchema = Type.Object({
  image: text("NAME:TAG or NAME@DIGEST."),
  findings: Type.Optional(oneOf(["true", "false"], "false leaves the findings out.")),
  minVersion: optionalText("The `version` of a request for a scan. A node that lacks it waits, or answers 503."),
});

const ScanRequestSchema = strictObject({ image: ScanQuerySchema.properties.image });
const ScanRequestedSchema = Type.Object({
  digest: Type.String(),
  version: optionalText("For `minVersion`; absent if there is nothing to scan."),
});

export const SCANS_API = defineEndpoints("scans", {
  result: { method: "GET", path: "/scan", query: ScanQuerySchema, response: ScanSchema },
  again: { method: "POST", path: "/scan/again", body: ScanRequestSchema, response: ScanRequestedSchema },
});

/** Why an upstream's index is `unscanned`. */
export const NO_PLATFORM_CACHED = "none of its platforms has been pulled yet";
