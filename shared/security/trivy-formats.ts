/** Reads what Trivy writes: reports, and the description of its database. */
import { type Static, Type } from "typebox";
import { type Finding, SEVERITIES } from "../api/scans.ts";
import { readJson } from "./read-json.ts";

/** Maximum size of a report or an SBOM, which are held in memory. */
export const SCAN_OUTPUT_BYTES_MAX = 128 * 1024 * 1024;

const TEXT = Type.Optional(Type.String());

const VulnerabilitySchema = Type.Object({
  VulnerabilityID: Type.String(),
  PkgName: TEXT,
  InstalledVersion: TEXT,
  FixedVersion: TEXT,
  Severity: TEXT,
  Title: TEXT,
  PrimaryURL: TEXT,
});

const PackageSchema = Type.Object({
  Name: TEXT,
  Epoch: Type.Optional(Type.Number()),
  Version: TEXT,
  Release: TEXT,
  SrcName: TEXT,
  SrcEpoch: Type.Optional(Type.Number()),
  SrcVersion: TEXT,
  SrcRelease: TEXT,
  Arch: TEXT,
  Modularitylabel: TEXT,
  Repository: Type.Optional(Type.Object({ Class: TEXT })),
});
export type TrivyPackage = Static<typeof PackageSchema>;

const ResultSchema = Type.Object({
  Class: TEXT,
  Type: TEXT,
  Packages: Type.Optional(Type.Array(PackageSchema)),
  Vulnerabilities: Type.Optional(Type.Array(VulnerabilitySchema)),
});

const MetadataSchema = Type.Object({
  OS: Type.Optional(Type.Object({ Family: Type.String(), Name: TEXT, EOSL: Type.Optional(Type.Boolean()) })),
  DiffIDs: Type.Optional(Type.Array(Type.String())),
});

const ReportSchema = Type.Object({
  SchemaVersion: Type.Literal(2),
  Metadata: Type.Optional(MetadataSchema),
  Results: Type.Optional(Type.Array(ResultSchema)),
});
export type TrivyReport = Static<typeof ReportSchema>;

const DatabaseSchema = Type.Object({
  UpdatedAt: TEXT,
  VulnerabilityDB: Type.Optional(Type.Object({ UpdatedAt: TEXT })),
});

/** @throws if the bytes are not a report, so that bad output never counts as a clean scan. */
export function parseReport(bytes: Uint8Array): TrivyReport {
  const report = readJson(ReportSchema, bytes);
  if (report === undefined) throw new Error("the scanner's output is not a Trivy report of schema version 2");
  return report;
}

/** Returns the report without these fields, wherever they are. */
export function encodeWithout(report: TrivyReport, ...fields: readonly string[]): Uint8Array {
  return Buffer.from(JSON.stringify(report, (key, value: unknown) => (fields.includes(key) ? undefined : value)));
}

/** Returns each finding once, the most severe first. */
export function findingsIn({ Results = [] }: TrivyReport): readonly Finding[] {
  const findings = Results.flatMap(({ Vulnerabilities = [] }) => Vulnerabilities).map(
    (found): Finding => ({
      id: found.VulnerabilityID,
      severity: SEVERITIES.find((severity) => severity === found.Severity?.toLowerCase()) ?? "unknown",
      package: found.PkgName ?? "",
      installedVersion: found.InstalledVersion ?? "",
      ...(found.FixedVersion === undefined ? {} : { fixedVersion: found.FixedVersion }),
      ...(found.Title === undefined ? {} : { title: found.Title }),
      ...(found.PrimaryURL?.startsWith("https://") === true ? { url: found.PrimaryURL } : {}),
    }),
  );
  const byKey = new Map(findings.map((finding) => [sortKeyOf(finding), finding]));
  return [...byKey.keys()].toSorted().flatMap((key) => byKey.get(key) ?? []);
}

function sortKeyOf(finding: Finding): string {
  return `${SEVERITIES.indexOf(finding.severity)} ${finding.id} ${finding.package} ${finding.installedVersion}`;
}

/** Returns when the database was built, from its `metadata.json` or from the `/version` of a server. */
export function databaseTimeIn(description: Uint8Array): number | undefined {
  const parsed = readJson(DatabaseSchema, description);
  const timeMs = Date.parse((parsed?.VulnerabilityDB ?? parsed)?.UpdatedAt ?? "");
  return timeMs > 0 ? timeMs : undefined;
}
