import { expect, test } from "vitest";
import type { Finding, Severity } from "../../../../shared/api/scans.ts";
import { digestOf } from "../../../../shared/oci/digest.ts";
import {
  imageOfVerdict,
  isBetter,
  isCurrent,
  maskingGap,
  type ScanResult,
  severitiesFrom,
  summarize,
  VERDICTS,
  type Verdict,
  verdictOf,
} from "../../../../shared/security/verdict.ts";
import { documentWith, versionOf } from "../../../support/fixtures/documents.ts";
import { resultWith } from "../../../support/security/scan-results.ts";

const UNREAD_JAR = { kind: "partial", message: "app.jar was not read" };
const [CRITICAL, HIGH, OTHER_HIGH, LOW] = [
  finding("C", "critical"),
  finding("H", "high"),
  finding("I", "high"),
  finding("L", "low"),
];
const CLEAN = resultWith([]);
const { gaps: _gaps, ...OF_OLDER_RELEASE } = CLEAN;
const INHERITED = { ...CLEAN, isInherited: true };
const SPARSE = { ...CLEAN, isSparse: true };
const FAILURE = { node: "eu-1", atMs: 9, databaseMs: 9, cause: "out of memory", attempts: 1 };

function finding(id: string, severity: Severity): Finding {
  return { id, severity, package: "musl", installedVersion: "1" };
}

function partial(findings: readonly Finding[]): ScanResult {
  return { ...resultWith(findings), gaps: [UNREAD_JAR] };
}

test.for<[string, Verdict, Verdict]>([
  ["a newer database over a later scan", { result: { ...CLEAN, databaseMs: 2 } }, { result: { ...CLEAN, atMs: 2 } }],
  ["a later scan over an earlier", { result: { ...CLEAN, atMs: 2 } }, { result: CLEAN }],
  ["a scan over a later inherited result", { result: CLEAN }, { result: { ...INHERITED, atMs: 2 } }],
  ["an inherited result over an older release's", { result: INHERITED }, { result: { ...OF_OLDER_RELEASE, atMs: 2 } }],
  ["any result over a sparse image's", { result: OF_OLDER_RELEASE }, { result: { ...SPARSE, atMs: 2 } }],
  ["a result over a failure", { result: CLEAN }, { failure: FAILURE }],
  ["a result over a request that repeats it", { result: CLEAN }, { result: CLEAN, request: "1" }],
  ["a finding over a partial scan", { result: resultWith([HIGH]) }, { result: { ...partial([]), databaseMs: 2 } }],
])("of concurrent verdicts, in either order, there counts %s", ([, winner, loser]) => {
  expect(verdictOf(documentWith(versionOf(winner), versionOf(loser)))).toBe(winner);
  expect(verdictOf(documentWith(versionOf(loser), versionOf(winner)))).toBe(winner);
});

test("a failure counts if there is no result, and a delete does not hide it", () => {
  const failed: Verdict = { failure: FAILURE };

  expect(verdictOf(documentWith(versionOf<Verdict>(undefined), versionOf(failed)))).toBe(failed);
});

test.for<[string, ScanResult, boolean]>([
  ["it lost the finding", partial([]), true],
  ["it found a less severe one instead", partial([LOW]), true],
  ["it found an equally severe one instead", partial([OTHER_HIGH]), true],
  ["it found a more severe one instead", partial([CRITICAL]), false],
  ["it kept the finding", partial([HIGH]), false],
  ["it rates the finding lower", partial([{ ...HIGH, severity: "low" }]), false],
  ["it read everything", CLEAN, false],
  ["its gap is an expired system", { ...CLEAN, gaps: [{ kind: "expired", message: "alpine 3.1" }] }, false],
])("a scan that read less must not clear a finding: %s", ([, result, isMasking]) => {
  expect(maskingGap(result, resultWith([HIGH]))).toEqual(isMasking ? UNREAD_JAR : undefined);
});

test("a gap hides nothing in a first scan, or if the earlier scan had it too", () => {
  expect(maskingGap(partial([]), undefined)).toBeUndefined();
  expect(maskingGap(partial([]), partial([HIGH]))).toBeUndefined();
});

test.for<[string, ScanResult, boolean]>([
  ["the same database", CLEAN, true],
  ["an older database", { ...CLEAN, databaseMs: 0 }, false],
  ["an inherited result", INHERITED, false],
  ["an older release", OF_OLDER_RELEASE, false],
  ["an older release with a newer database", { ...OF_OLDER_RELEASE, databaseMs: 2 }, true],
])("a scanner skips only an image whose result it cannot improve: %s", ([, result, isSkipped]) => {
  expect(isCurrent(result, CLEAN.databaseMs)).toBe(isSkipped);
});

test.for<[string, ScanResult, ScanResult | undefined, boolean]>([
  ["there is no result yet", CLEAN, undefined, true],
  ["it is the same", CLEAN, CLEAN, false],
  ["its database is newer", { ...CLEAN, databaseMs: 2 }, CLEAN, true],
  ["it replaces an older release's", CLEAN, OF_OLDER_RELEASE, true],
  ["it replaces an older release's with a newer database", CLEAN, { ...OF_OLDER_RELEASE, databaseMs: 2 }, false],
  ["it is newer, but of an older release", { ...OF_OLDER_RELEASE, databaseMs: 2 }, CLEAN, false],
  ["it is of a sparse image", SPARSE, undefined, false],
  ["it is newer, but hides a finding", { ...partial([]), databaseMs: 2 }, resultWith([HIGH]), false],
])("another repository's result counts only if it is better and in no way worse: %s", ([, result, own, expected]) => {
  expect(isBetter(result, own)).toBe(expected);
});

test("a vulnerability counts once, however many packages have it", () => {
  expect(summarize([HIGH, { ...HIGH, package: "zlib" }, OTHER_HIGH, LOW])).toEqual({
    counts: { critical: 0, high: 2, medium: 0, low: 1, unknown: 0 },
    ids: { critical: [], high: ["H", "I"], medium: [], low: ["L"], unknown: [] },
  });
});

test("a threshold blocks its own severity and the worse ones", () => {
  expect(severitiesFrom("critical")).toEqual(["critical"]);
  expect(severitiesFrom("medium")).toEqual(["critical", "high", "medium"]);
});

test("vulnerabilities beyond the 500 that are listed still count", () => {
  const { counts, ids } = summarize(Array.from({ length: 501 }, (_, at) => finding(`CVE-${at}`, "high")));

  expect([counts.high, ids.high.length]).toEqual([501, 500]);
});

test("a result without its findings is no verdict, and so cannot pass for a clean one", () => {
  expect(VERDICTS.isValue({ result: CLEAN, failure: FAILURE })).toBe(true);
  expect(VERDICTS.isValue({ result: { ...CLEAN, ids: undefined } })).toBe(false);
});

test("only a document of scans that is named by repository and digest is an image's verdict", () => {
  const digest = digestOf(Buffer.from("image"));
  const key = { kind: "document", collection: VERDICTS.name, name: `team/app@${digest}` } as const;

  expect(imageOfVerdict(key)).toEqual({ repo: "team/app", digest });
  expect(imageOfVerdict({ ...key, collection: "auth/removals" })).toBeUndefined();
  expect(imageOfVerdict({ ...key, name: "team/app@latest" })).toBeUndefined();
});
