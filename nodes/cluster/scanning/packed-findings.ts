/**
 * Packs the findings into a verdict (scan record), so that a node can search them without the report. They are
 * compressed, because each vulnerability database update rewrites and replicates every verdict.
 */
import { deflateRawSync, inflateRawSync } from "node:zlib";
import { type Finding, SEVERITIES } from "../../../shared/api/scans.ts";
import type { ListedFinding } from "../../../shared/api/vulnerabilities.ts";
import { DOCUMENT_BYTES_MAX } from "../../../shared/crdt/document.ts";
import type { ScanResult } from "../../../shared/security/verdict.ts";

const PACKED_LENGTH_MAX = DOCUMENT_BYTES_MAX / 2;
const FINDINGS_MAX = 20_000;
/** Names and versions come from the image, so their length is untrusted. */
const FIELD_LENGTH_MAX = 256;

/** `findings` must have the most severe first, because the list is truncated to fit. */
export function packFindings(findings: readonly Finding[]): NonNullable<ScanResult["findings"]> {
  const lines = findings.slice(0, FINDINGS_MAX).map(encodeFinding);
  for (let kept = lines.length; ; kept = Math.floor(kept * 0.75)) {
    const packed = deflateRawSync(lines.slice(0, kept).join("\n")).toString("base64");
    if (packed.length <= PACKED_LENGTH_MAX) return { packed, omitted: findings.length - kept };
  }
}

/** Returns the result's findings, the most severe first. Those that were not packed have only ID and severity. */
export function listedFindings({ findings, ids }: Pick<ScanResult, "findings" | "ids">): readonly ListedFinding[] {
  const text = findings === undefined ? "" : inflateRawSync(Buffer.from(findings.packed, "base64")).toString();
  const detailed = text === "" ? [] : text.split("\n").map(decodeFinding);
  if (findings?.omitted === 0) return detailed;
  const known = new Set(detailed.map(({ id }) => id));
  const bare = SEVERITIES.flatMap((severity) => ids[severity].map((id) => ({ id, severity })));
  return [...detailed, ...bare.filter(({ id }) => !known.has(id))];
}

export function isTruncated({ findings, ids, counts }: ScanResult): boolean {
  if (findings !== undefined) return findings.omitted > 0;
  return SEVERITIES.some((severity) => counts[severity] > ids[severity].length);
}

function encodeFinding({ id, severity, package: name, installedVersion, fixedVersion = "" }: Finding): string {
  return [severity, id, name, installedVersion, fixedVersion]
    .map((field) => field.slice(0, FIELD_LENGTH_MAX).replaceAll(/[\t\n]/g, " "))
    .join("\t");
}

function decodeFinding(line: string): ListedFinding {
  const [level, id = "", name = "", installedVersion = "", fixedVersion = ""] = line.split("\t");
  const severity = SEVERITIES.find((one) => one === level) ?? "unknown";
  return { id, severity, package: name, installedVersion, ...(fixedVersion === "" ? {} : { fixedVersion }) };
}
