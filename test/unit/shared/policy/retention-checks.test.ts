import * as fc from "fast-check";
import { expect, test } from "vitest";
import { invariant } from "../../../../shared/invariant.ts";
import { parseRepositoryName, parseTag } from "../../../../shared/oci/reference.ts";
import { parsePolicy } from "../../../../shared/policy/policy.ts";
import { policyWarnings } from "../../../../shared/policy/policy-warnings.ts";
import { readPolicy } from "../../../../shared/policy/read-policy.ts";
import { retentionWarnings } from "../../../../shared/policy/retention-checks.ts";
import { firstMatch } from "../../../../shared/policy/rule.ts";
import { effort } from "../../../support/runner/effort.ts";

const BUILDS = "{match: ci/**, keepImages: 1}";

function warningsOf(immutable: string, retention: string): readonly string[] {
  const read = readPolicy(`{immutable: [${immutable}], retention: [${retention}]}`, []);
  invariant(read.kind === "valid", "the policy is valid");
  return policyWarnings(read.value).flatMap(({ message }) => (message.includes("can delete no tag") ? message : []));
}

test("a retention rule whose tags are all immutable gets one line, which names the way out", () => {
  expect(warningsOf("{match: prod/**}, {match: ci/**}", BUILDS)).toEqual([
    "retention rule 1 (ci/**) can delete no tag, because its tags are all immutable by rule 2; to let them expire, set expirable: true in every immutable rule that matches them",
  ]);
});

test.each([
  ["{match: '**', tags: '*'}", BUILDS, "rule 1;"],
  ["{match: ci/**, expirable: true}, {match: '**'}", BUILDS, "rule 2;"],
  ["{match: a/**}, {match: b/**}", "{match: '{a,b}/*', keepFor: 1d}", "rule 1 or 2;"],
  ["{match: ci/**, tags: '!latest'}", "{match: ci/app, tags: 'sha-*', keepLast: 5}", "rule 1;"],
  ["{match: ci/**, tags: '!latest'}", "{match: ci/**, keepTags: [latest], keepLast: 5}", "rule 1;"],
  ["{match: ci/**, tags: '!pr-*'}", `{match: ci/**, tags: 'pr-*', keepFor: 1d}, ${BUILDS}`, "retention rule 2 "],
])("immutable: [%s] leaves nothing to delete for [%s]", (immutable, retention, said) => {
  expect(warningsOf(immutable, retention)).toEqual([expect.stringContaining(said)]);
});

test.each([
  ["{match: ci/**, expirable: true}", BUILDS],
  ["{match: ci/**, expirable: true}, {match: ci/**, tags: 'v*'}", BUILDS],
  ["{match: ci/*}", BUILDS],
  ["{match: ci/**, tags: '!latest'}", BUILDS],
  ["{match: ci/**}", "{match: ci/**, untagged: 1d}"],
  ["{match: ci/**}", `{match: '**', untagged: 1d}, ${BUILDS}`],
])("immutable: [%s] is no reason to warn of [%s]", (immutable, retention) => {
  expect(warningsOf(immutable, retention)).toEqual([]);
});

test("a rule that could delete some tag is never named", async () => {
  const match = fc.constantFrom("**", "a/**", "a/*", "a/b", "{a,b}/**", "*/b", "!a/b", "b/**");
  const tagGlob = fc.constantFrom("*", "v*", "v1", "!v*", "!v1", "{v*,x}", "*1", "!{v1,x}", "v?");
  const immutable = fc.record({ match, tags: tagGlob, expirable: fc.boolean() }, { requiredKeys: ["match"] });
  const retention = fc.record(
    { match, tags: tagGlob, keepLast: fc.constant(1), keepTags: fc.array(tagGlob, { minLength: 1, maxLength: 2 }) },
    { requiredKeys: ["match", "keepLast"] },
  );
  const documents = fc.record({
    immutable: fc.array(immutable, { maxLength: 3 }),
    retention: fc.array(retention, { maxLength: 3 }),
  });
  const images = ["a", "a/b", "a/c", "a/b/c", "b", "b/b", "c/b", "c"].flatMap((repo) =>
    ["v", "v1", "v2", "v11", "x", "x1", "y"].map((tag) => [parseRepositoryName(repo), parseTag(tag)] as const),
  );
  let warned = 0;

  await fc.assert(
    fc.property(documents, (document) => {
      const policy = parsePolicy(document);
      const deleting = images.flatMap(([repo, tag]) => {
        const rule = firstMatch(policy.retention, repo, tag);
        const isKept = rule?.keep?.tags.some((glob) => glob.matches(tag)) !== false;
        return isKept || firstMatch(policy.unexpirable, repo, tag) !== undefined ? [] : rule.number;
      });
      const named = retentionWarnings(policy).map(({ message }) => Number(message.split(" ")[2]));
      warned += named.length;

      expect(named.filter((number) => deleting.includes(number))).toEqual([]);
    }),
    { numRuns: effort(500, 50_000) },
  );
  expect(warned).toBeGreaterThan(20);
});

test("a policy that is too large to check says so, and names no rule by a guess", () => {
  const rules = Array.from({ length: 500 }, (_, at) => ({ match: `${"*a".repeat(90)}-${at}` }));
  const retention = rules.map(({ match }) => ({ match: `${match}b`, keepLast: 1 }));

  expect(retentionWarnings(parsePolicy({ immutable: rules, retention }))).toEqual([
    {
      section: "retention",
      message: "retention is too large to check completely for rules whose tags are all immutable",
    },
  ]);
});
