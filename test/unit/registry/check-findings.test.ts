import { describe, expect, test } from "vitest";
import { historyAfter } from "../../../nodes/cluster/scanning/finding-history.ts";
import { objectionsTo, violationFor } from "../../../nodes/registry/security/gate/check-findings.ts";
import type { Finding } from "../../../shared/api/scans.ts";
import { documentValue } from "../../../shared/crdt/document.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { gateRulesFor } from "../../../shared/policy/gate-rules.ts";
import { type PolicyDocument, parsePolicy } from "../../../shared/policy/policy.ts";
import { type ScanResult, VERDICTS } from "../../../shared/security/verdict.ts";
import { DAY_MS } from "../../../shared/units.ts";
import { resultWith } from "../../support/security/scan-results.ts";

const repo = parseRepositoryName("prod/app");
const NOW_MS = 1_000 * DAY_MS;

function finding(number: number, fields = {}): Finding {
  const name = digestOf(Buffer.from(`${number}`));
  return { id: `CVE-2099-${number}`, severity: "high", package: name, installedVersion: "1", ...fields };
}

function judge(result: ScanResult, document: PolicyDocument) {
  return violationFor(
    objectionsTo(result, { ...gateRulesFor(parsePolicy(document), repo, 1_000), repo, nowMs: NOW_MS }),
  );
}

const gate = (keys = {}): PolicyDocument => ({ security: [{ match: "**", blockSeverity: "high", ...keys }] });

describe("a result whose list of findings is cut", () => {
  const cut = resultWith(Array.from({ length: 6_000 }, (_, at) => finding(at)));
  const { packed = "", omitted = 0 } = cut.findings ?? {};
  const ofEarlierRelease = { ...cut, findings: { packed, omitted } };

  test("is refused for a banned vulnerability beyond the cut, and for no other", () => {
    expect(omitted).toBeGreaterThan(1_000);
    expect(judge(cut, { bans: [{ vulnerability: "CVE-2099-5999" }] })?.findings).toEqual(["CVE-2099-5999"]);
    expect(judge(cut, { bans: [{ vulnerability: "CVE-2099-6000" }] })).toBeUndefined();
  });

  test("is refused under any ban if it does not name all its vulnerabilities", () => {
    expect(judge(ofEarlierRelease, { bans: [{ vulnerability: "CVE-2099-5999" }] })).toMatchObject({
      reason: "banned",
      why: expect.stringContaining("only a new scan can rule out"),
    });
  });

  test.each([cut, ofEarlierRelease])("blocks under fixableOnly, because it does not say what has a fix", (result) => {
    expect(judge(result, gate({ fixableOnly: true }))?.reason).toBe("vulnerable");
  });

  test("fits into a document with its history", () => {
    const history = historyAfter(resultWith([]), { ...cut, atMs: NOW_MS });

    expect(history).toHaveLength(400);
    expect(documentValue(VERDICTS, { result: { ...cut, history } }).kind).toBe("document");
  });
});

test("fixableOnly passes a vulnerability only if none of its packages has a fix, and an older result does not say", () => {
  const unfixed = resultWith([finding(1)]);
  const partlyFixed = resultWith([finding(1), finding(1, { package: "other", fixedVersion: "2" })]);
  const { findings: _, ...older } = unfixed;

  expect([unfixed, partlyFixed, older].map((result) => judge(result, gate({ fixableOnly: true }))?.reason)).toEqual([
    undefined,
    "vulnerable",
    "vulnerable",
  ]);
  expect(judge(unfixed, gate())?.reason).toBe("vulnerable");
});

test("an exception holds only in the repositories that it matches, also beyond 500 findings", () => {
  const findings = Array.from({ length: 600 }, (_, at) => finding(at));
  const except = (match: string) => gate({ ignore: findings.map(({ id }) => ({ id, match })) });

  expect(judge(resultWith(findings), except("prod/app"))).toBeUndefined();
  expect(judge(resultWith(findings), except("prod/mail"))?.why).toMatch(/, 595 more$/);
});

test.each([
  ["a day ago", { atMs: NOW_MS - DAY_MS }, {}, NOW_MS + 6 * DAY_MS],
  ["by a clock that was ahead", { atMs: NOW_MS + DAY_MS }, {}, undefined],
  ["in a layer that the last scan lacked", { atMs: NOW_MS }, { isSparse: true }, undefined],
])("the deadline of a vulnerability that was found %s", (_, scan, last, graceEndsMs) => {
  const found = { ...resultWith([finding(1)]), ...scan };
  const result = { ...found, history: historyAfter({ ...resultWith([]), ...last }, found) };
  const violation = judge(result, gate({ grace: "7d" }));

  expect([violation?.reason, violation?.graceEndsMs]).toEqual(["vulnerable", graceEndsMs]);
});
