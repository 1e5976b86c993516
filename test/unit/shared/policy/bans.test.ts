import { expect, test } from "vitest";
import { type PolicyDocument, parsePolicy } from "../../../../shared/policy/policy.ts";
import { policyWarnings } from "../../../../shared/policy/policy-warnings.ts";
import { readPolicy } from "../../../../shared/policy/read-policy.ts";

const DIGEST = `sha256:${"a".repeat(64)}`;
const ignore = [{ id: "CVE-2099-7", match: "prod/api", until: "2099-06-01" }];

test.each<[string, NonNullable<PolicyDocument["security"]>, string]>([
  ["the rule of its repository", [{ match: "prod/**", ignore }], "the ban of CVE-2099-7 is lifted for prod/api"],
  ["a rule for other repositories", [{ match: "dev/**", ignore }], "in prod/api has no effect"],
  ["a later rule", [{ match: "prod/**" }, { match: "**", ignore }], "in prod/api has no effect"],
])("the plan says what an exception in %s does", (_, security, said) => {
  const warnings = policyWarnings(parsePolicy({ security, bans: [{ vulnerability: "CVE-2099-7" }] }));

  expect(warnings.map(({ message }) => message)).toEqual([expect.stringContaining(said)]);
});

test.each([
  ["bans: [{ reason: exploited }]", "needs either vulnerability or digest"],
  [`bans: [{ vulnerability: CVE-2099-7, digest: "${DIGEST}" }]`, "needs either vulnerability or digest"],
  ['bans: [{ vulnerability: "CVE-2099-7, CVE-2099-8" }]', "must be one ID"],
  ['bans: [{ vulnerability: "CVE-2099-*" }]', "must be one ID"],
  [`bans: [{ digest: "${DIGEST.slice(0, 19)}" }]`, "must be a whole digest"],
  ["security: [{ match: a, grace: 7d }]", "has no effect without blockSeverity"],
  ["security: [{ match: a, blockSeverity: high, grace: 91d }]", "at most 90d"],
])("%s is refused", (text, message) => {
  expect(readPolicy(text, [])).toMatchObject({
    mistakes: [{ line: 1, message: expect.stringContaining(message) }],
  });
});

test.each(["GHSA-jfh8-c2jp-5v3q", "TEMP-0841856-B18BAF", "ALAS2-2099-1", "RHSA-2099:1234"])(
  "%s can be banned",
  (id) => {
    expect(readPolicy(`bans: [{ vulnerability: "${id}" }]`, []).kind).toBe("valid");
  },
);
