/** Texts about a vulnerability search, shared by the CLI and the console. */

import type { AffectedImageJson, ListedFinding, VulnerabilitiesJson } from "../api/vulnerabilities.ts";
import { pluralize } from "../format.ts";

const COVERAGE_WARNINGS = [
  ["unscanned", "not scanned"],
  ["outdated", "not scanned with the newest database yet"],
  ["withGaps", "scanned only in part, or of an unsupported or expired system"],
  ["truncated", "too many findings to search the least severe"],
  ["withoutPackages", "scanned by an older release, which recorded no packages or fixes"],
] as const;

/** Lists why images may be missing from the answer. */
export function searchWarnings({ coverage, isIndexing, isStale }: VulnerabilitiesJson): readonly string[] {
  return [
    ...(isIndexing ? ["this node is still indexing, so images may be missing"] : []),
    ...(isStale ? ["this node is behind other members, so their latest pushes and scans may be missing"] : []),
    ...COVERAGE_WARNINGS.flatMap(([key, text]) =>
      coverage === undefined || coverage[key] === 0
        ? []
        : `${coverage[key]} of ${pluralize(coverage.images, "image")}: ${text}`,
    ),
  ];
}

export function pullWarnings({ pullsCompleteSince, pullsMissingFrom }: VulnerabilitiesJson): readonly string[] {
  return [
    ...(pullsMissingFrom === undefined ? [] : [`pulls at ${pullsMissingFrom.join(", ")} are missing`]),
    ...(pullsCompleteSince === undefined ? [] : [`pulls before ${pullsCompleteSince} may be missing`]),
  ];
}

export function searchedText({ coverage }: VulnerabilitiesJson): string {
  if (coverage === undefined) return "";
  const { images, unscanned, databaseBuiltAt } = coverage;
  const database = databaseBuiltAt === undefined ? "" : `; newest database: ${databaseBuiltAt}`;
  return `searched ${pluralize(images - unscanned, "scanned image")} that you may pull${database}`;
}

/** Returns NAME:TAG for each tag that leads to the image; without any, NAME@DIGEST of its indexes or of itself. */
export function namesOf({ name, digest, tags, indexes }: AffectedImageJson): readonly string[] {
  const all = [...tags, ...indexes.flatMap((index) => index.tags)];
  if (all.length > 0) return all.map((tag) => `${name}:${tag}`);
  return (indexes.length > 0 ? indexes : [{ digest }]).map((one) => `${name}@${one.digest}`);
}

export function fixOf(finding: ListedFinding): string {
  return finding.fixedVersion ?? (finding.package === undefined ? "unknown" : "no fix");
}
