/**
 * Packs the findings into a verdict (scan record), so that a node can search and judge them without the report. They are
 * compressed, because each vulnerability database update rewrites and replicates every verdict.
 */
import { deflateRawSync, inflateRawSync } from "node:zlib";
import { type Finding, SEVERITIES, type Severity } from "../../../shared/api/scans.ts";
import type { ListedFinding } from "../../../shared/api/vulnerabilities.ts";
import { DOCUMENT_BYTES_MAX } from "../../../shared/crdt/document.ts";
import { bySeverity, type ScanResult } from "../../../shared/security/verdict.ts";

const PACKED_LENGTH_MAX = DOCUMENT_BYTES_MAX / 2;
const FINDINGS_MAX = 20_000;
/** Names and versions come from the image, so their length is untrusted. */
const FIELD_LENGTH_MAX = 256;

/**
 * `findings` must have the most severe first, because the list is truncated to fit. Those that are cut keep their ID
 * and severity, which suffices for about 25,000 vulnerabilities.
 */
export function packFindings(findings: readonly Finding[]): NonNullable<ScanResult["findings"]> {
  const lines = findings.slice(0, FINDINGS_MAX).map(encodeFinding);
  const idLines = findings.map(({ severity, id }) => encodeFields([severity, id]));
  const keepsIds = (): boolean => pack([...new Set(idLines)]).length < PACKED_LENGTH_MAX * 0.9;
  let hasRoomForIds: boolean | undefined;
  for (let kept = lines.length; ; kept = Math.floor(kept * 0.75)) {
    const [packed, omitted] = [pack(lines.slice(0, kept)), findings.length - kept];
    if (packed.length > PACKED_LENGTH_MAX) continue;
    if (omitted === 0 || !(hasRoomForIds ??= keepsIds())) return { packed, omitted };
    const omittedIds = pack([...new Set(idLines.slice(kept))]);
    if (packed.length + omittedIds.length <= PACKED_LENGTH_MAX) return { packed, omitted, omittedIds };
  }
}

/** Returns the result's findings, the most severe first. Those that were not packed have only ID and severity. */
export function listedFindings({ findings, ids }: Pick<ScanResult, "findings" | "ids">): readonly ListedFinding[] {
  const detailed = unpack(findings?.packed);
  if (findings?.omitted === 0) return detailed;
  if (findings?.omittedIds !== undefined) return [...detailed, ...unpack(findings.omittedIds)];
  // The cut may have fallen between the packages that have the last vulnerability.
  const known = new Set(
    detailed.flatMap(({ id, severity }) => (id === detailed.at(-1)?.id ? [] : `${severity} ${id}`)),
  );
  const bare = SEVERITIES.flatMap((severity) => ids[severity].map((id) => ({ id, severity })));
  return [...detailed, ...bare.filter(({ id, severity }) => !known.has(`${severity} ${id}`))];
}

export function isTruncated({ findings, ids, counts }: ScanResult): boolean {
  if (findings !== undefined) return findings.omitted > 0;
  return SEVERITIES.some((severity) => counts[severity] > ids[severity].length);
}

export type Vulnerability = { readonly id: string; readonly severity: Severity; readonly mayHaveFix: boolean };

/** `unlisted` counts the vulnerabilities that the result does not name. */
export type Vulnerabilities = {
  readonly listed: readonly Vulnerability[];
  readonly unlisted: Readonly<Record<Severity, number>>;
};

/** Lists each vulnerability once for each of its severities. It may have a fix unless all its packages say otherwise. */
export function vulnerabilitiesIn(result: Pick<ScanResult, "findings" | "ids" | "counts">): Vulnerabilities {
  const listed = new Map<string, Vulnerability>();
  const unlisted = bySeverity((severity) => result.counts[severity]);
  for (const { id, severity, package: name, fixedVersion } of listedFindings(result)) {
    const known = listed.get(`${severity} ${id}`);
    if (known === undefined) unlisted[severity] = Math.max(0, unlisted[severity] - 1);
    const mayHaveFix = known?.mayHaveFix === true || name === undefined || fixedVersion !== undefined;
    listed.set(`${severity} ${id}`, { id, severity, mayHaveFix });
  }
  return { listed: [...listed.values()], unlisted };
}

function pack(lines: readonly string[]): string {
  return deflateRawSync(lines.join("\n")).toString("base64");
}

function unpack(packed: string | undefined): readonly ListedFinding[] {
  const text = packed === undefined ? "" : inflateRawSync(Buffer.from(packed, "base64")).toString();
  return text === "" ? [] : text.split("\n").map(decodeFinding);
}

function encodeFinding({ id, severity, package: name, installedVersion, fixedVersion = "" }: Finding): string {
  return encodeFields([severity, id, name, installedVersion, fixedVersion]);
}

function encodeFields(fields: readonly string[]): string {
  return fields.map((field) => field.slice(0, FIELD_LENGTH_MAX).replaceAll(/[\t\n]/g, " ")).join("\t");
}

function decodeFinding(line: string): ListedFinding {
  const [level, id = "", name, installedVersion = "", fixedVersion = ""] = line.split("\t");
  const severity = SEVERITIES.find((one) => one === level) ?? "unknown";
  if (name === undefined) return { id, severity };
  return { id, severity, package: name, installedVersion, ...(fixedVersion === "" ? {} : { fixedVersion }) };
}
