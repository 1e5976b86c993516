import { expect, test } from "vitest";
import { buildFilter, mayMatch } from "../../../../nodes/cluster/scanning/finding-filter.ts";
import { isTruncated, listedFindings } from "../../../../nodes/cluster/scanning/packed-findings.ts";
import { documentValue } from "../../../../shared/crdt/document.ts";
import { digestOf } from "../../../../shared/oci/digest.ts";
import { VERDICTS } from "../../../../shared/security/verdict.ts";
import { findingNumber, resultWith } from "../../../support/security/scan-results.ts";

const FINDINGS = Array.from({ length: 300 }, (_, at) => findingNumber(at));

test("a verdict lists packages and fixes, and a package's name cannot forge a finding", () => {
  const odd = { ...findingNumber(1), package: "a\ncritical\tCVE-1" };

  expect(listedFindings(resultWith([...FINDINGS, odd]))).toEqual([
    ...FINDINGS,
    { ...odd, package: "a critical CVE-1" },
  ]);
});

test("too many findings for a document are cut, and the verdict says so", () => {
  const result = resultWith(
    Array.from({ length: 6_000 }, (_, at) => ({ ...findingNumber(at), package: digestOf(Buffer.from(`${at}`)) })),
  );

  expect(documentValue(VERDICTS, { result }).kind).toBe("document");
  expect([isTruncated(result), isTruncated(resultWith(FINDINGS))]).toEqual([true, false]);
});

test("a filter of a kilobyte passes each of 300 findings, and few others", () => {
  const filter = buildFilter("sha256:1", FINDINGS);
  const others = Array.from({ length: 5_000 }, (_, at) => ({ id: findingNumber(300 + at).id }));

  expect(filter.length).toBeLessThan(1_100);
  expect(FINDINGS.filter((finding) => !mayMatch(finding)(filter))).toEqual([]);
  expect(others.filter((query) => mayMatch(query)(filter)).length).toBeLessThan(5);
  expect(mayMatch({ id: findingNumber(1).id, severity: "critical" })(filter)).toBe(false);
});
