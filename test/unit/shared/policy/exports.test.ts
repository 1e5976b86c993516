import { expect, test } from "vitest";
import { parseRepositoryName, parseTag } from "../../../../shared/oci/reference.ts";
import { storedTextOf } from "../../../../shared/policy/added-keys.ts";
import { explainPolicy } from "../../../../shared/policy/explain.ts";
import { exportWarnings } from "../../../../shared/policy/export-checks.ts";
import { parsePolicy } from "../../../../shared/policy/policy.ts";
import { readPolicy } from "../../../../shared/policy/read-policy.ts";
import { removedProtections } from "../../../../shared/policy/removed-protections.ts";
import { isExported } from "../../../../shared/policy/sections/exports.ts";

const RULE = { match: "**", to: "https://other.test" };

test.each(["other.test/mirror", "ftp://other.test", "https://other.test/v2", "https://other.test/Mirror"])(
  "%s is refused as a target",
  (to) => {
    expect(readPolicy(JSON.stringify({ exports: [{ ...RULE, to }] }), [])).toMatchObject({ kind: "invalid" });
  },
);

test("only nodes of protocol 4 are shown the exports", () => {
  expect(storedTextOf("as written", { exports: [RULE] })).toEqual({
    text: expect.stringMatching(/\n{}\n$/),
    later: [{ text: "as written", keys: ["exports"], protocol: 4 }],
  });
});

test.each([
  ["https://other.test", "https://other.test/mirror", false],
  ["https://other.test/mirror", "https://other.test/mirror/", false],
  ["https://registry-1.docker.io", "https://docker.io/acme", false],
  ["https://other.test/hub", "https://other.test/hubs", true],
  ["https://other.test", "https://other.test:5000", true],
])("what is cached from %s goes to %s: %s", (url, to, expected) => {
  const { exports, upstreams } = parsePolicy({ upstreams: [{ prefix: "up", url }], exports: [{ ...RULE, to }] });

  expect(exports.map((rule) => isExported(rule, upstreams, parseRepositoryName("up/app")))).toEqual([expected]);
});

test("a new overrideNever takes a protection away, and plain HTTP draws a warning", () => {
  const replication = [{ match: "eu/**", regions: { us: "never" as const } }];
  const after = parsePolicy({ replication, exports: [{ ...RULE, to: "http://other.test", overrideNever: true }] });

  expect([...removedProtections(parsePolicy({ replication }), after, []), ...exportWarnings(after)]).toEqual([
    { section: "exports", message: "exports rule 1 (**): layers under a never rule may go to http://other.test" },
    { section: "exports", message: "exports rule 1 (**) sends images and its login without TLS" },
  ]);
  expect(removedProtections(after, after, [])).toEqual([]);
});

test("`policy test` names every export that an image meets", () => {
  const policy = parsePolicy({ exports: [RULE, { ...RULE, tags: "latest" }, { ...RULE, tags: "v*" }] });

  const { otherRules } = explainPolicy(policy, parseRepositoryName("app"), parseTag("v1"), []);

  expect(otherRules.map(({ section, rule }) => `${section} ${rule.number}`)).toEqual(["exports 1", "exports 3"]);
});
