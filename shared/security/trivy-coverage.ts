/** Uses Trivy's package lists to find what it could not scan, and whether a rescan can use the SBOM alone. */
import type { ScanGap } from "../api/scans.ts";
import { findingsIn, type TrivyPackage, type TrivyReport } from "./trivy-formats.ts";

/** Limits the OS name, which comes from an untrusted file in the image. */
const SYSTEM_LENGTH_MAX = 80;

/** Trivy only logs these cases, and reports no findings for them. */
export function gapsIn(report: TrivyReport): readonly ScanGap[] {
  const { Metadata, Results = [] } = report;
  const unsupported = (message: string): readonly ScanGap[] => [{ kind: "unsupported", message }];
  if (Metadata?.OS === undefined) {
    return Results.length > 0 ? [] : unsupported("the scanner recognizes no system and no package in the image");
  }

  const { Family, Name = "", EOSL = false } = Metadata.OS;
  const system = Family === "none" ? "the image's system" : `${Family} ${Name}`.trim().slice(0, SYSTEM_LENGTH_MAX);
  const osResult = Results.find(({ Class }) => Class === "os-pkgs");
  if (osResult === undefined) return unsupported(`the scanner has no advisories for ${system}`);
  if ((osResult.Packages ?? []).length === 0) return unsupported(`${system} has no list of installed packages`);
  return EOSL ? [{ kind: "expired", message: `${system} has reached its end of life and gets no advisories` }] : [];
}

/**
 * Whether scanning the SBOM equals scanning the image, with any database. Equal findings today are not enough: the SBOM
 * must preserve every field that advisories match on. `log` is the output of the image's scan.
 */
export function isSbomSufficient(ofImage: TrivyReport, ofSbom: TrivyReport, log: string): boolean {
  const family = ofImage.Metadata?.OS?.Family;
  // Red Hat's advisories depend on each layer's content sets (package repositories), which an SBOM omits.
  if (family === "redhat" || family === "centos") return false;
  // The release of Alpine's package repository overrides that of the system, and is in no report.
  if (family === "alpine" && !/\[alpine\] Detecting.*os_version="([^"]+)" repository="\1?"/.test(log)) return false;
  return inventoryOf(ofImage) === inventoryOf(ofSbom);
}

function inventoryOf(report: TrivyReport): string {
  const { Metadata, Results = [] } = report;
  const packages = Results.flatMap(({ Type, Packages = [] }) => Packages.map((one) => `${Type} ${identityOf(one)}`));
  return JSON.stringify([Metadata?.OS, [...new Set(packages)].toSorted(), findingsIn(report), gapsIn(report)]);
}

function identityOf(one: TrivyPackage): string {
  // An SBOM has the release as a part of the version.
  const fullVersion = (version = "", release = ""): string => (release === "" ? version : `${version}-${release}`);
  return JSON.stringify([
    [one.Name, one.Epoch, fullVersion(one.Version, one.Release)],
    [one.SrcName, one.SrcEpoch, fullVersion(one.SrcVersion, one.SrcRelease)],
    [one.Arch, one.Modularitylabel, one.Repository?.Class === "third-party"],
  ]);
}
