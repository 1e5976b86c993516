import { expect, test } from "vitest";
import { compileGlob } from "../../../../shared/glob/glob.ts";
import { invariant } from "../../../../shared/invariant.ts";
import { POLICY_SCHEMA, parsePolicy } from "../../../../shared/policy/policy.ts";
import { shadowedRules } from "../../../../shared/policy/shadowed-rules.ts";
import { readYaml } from "../../../../shared/yaml/read-yaml.ts";

const link = (to: string, window: string): string => `{from: eu, to: '${to}', limit: 1MB/s, window: '${window}'}`;

test.each([
  ["quotas", "{match: a/**, size: 1GB}, {match: a/b/*, size: 2GB}", "rule 2 (a/b/*) never applies"],
  ["security", "{match: '*-prod'}, {match: 'a*-prod', blockSeverity: high}", "meets rule 1 first"],
  ["retention", "{match: a/**}, {match: b/**}, {match: '{a,b}/*'}", "meets rule 1 or 2 first"],
  ["retention", "{match: a, tags: '*'}, {match: a, tags: '!v*'}", "rule 2"],
  ["retention", "{match: a, tags: '*'}, {match: a, untagged: 1d}", undefined],
  ["retention", "{match: a, tags: '!latest'}, {match: a, tags: 'v*'}", "meets rule 1 first"],
  ["retention", "{match: a, tags: '!latest'}, {match: a, tags: 'l*'}", undefined],
  ["retention", "{match: a, tags: '!v*'}, {match: a, tags: 'v*'}, {match: a, tags: '*-rc'}", "meets rule 1 or 2 first"],
  ["immutable", "{match: a, tags: '{v*,r*}'}, {match: a, tags: 'v1.*'}", "rule 2"],
  ["immutable", "{match: a/**, expirable: true}, {match: a/b}", undefined],
  ["immutable", "{match: a/**}, {match: a/b, expirable: true}", "meets rule 1 first"],
  ["replication", "{match: '**'}, {match: a, regions: {us: never}}", undefined],
  ["replication", "{match: '**'}, {match: a, regions: {us: never, eu: eager}}", "except for its `never`"],
  ["bandwidth", [link("*", "20:00-08:00"), link("us", "08:00-12:00"), link("us", "23:00-12:00")].join(), "rule 1 or 2"],
  ["bandwidth", [link("*", "20:00-08:00"), link("us", "23:00-08:01")].join(), undefined],
  ["bandwidth", link("eu", "08:00-12:00"), "within a region"],
  ["prices", "{from: '*', to: '*', perGB: 2}, {from: eu, to: us, perGB: 1}", "meets rule 1 first"],
  ["prices", "{from: eu, to: us, perGB: 1}, {from: us, to: eu, perGB: 1}, {from: eu, to: '*', perGB: 2}", undefined],
  ["prices", "{from: eu, to: eu, perGB: 1}", "within a region"],
])("%s: [%s] is warned of: %s", (section, rules, said) => {
  const read = readYaml(`${section}: [${rules}]`, POLICY_SCHEMA);
  invariant(read.kind === "valid", "the rules are valid");

  expect(shadowedRules(parsePolicy(read.value))).toEqual(
    said === undefined ? [] : [{ section, message: expect.stringContaining(said) }],
  );
});

test("a rule that some name reaches is never named", () => {
  const parts = ["a", "*", "**", "a*", "*b", "?", "{a,b}", "[ab]"];
  const globs = [
    ...parts,
    "!a",
    "!a/**",
    "a*{,/**}",
    ...parts.flatMap((one) => parts.map((other) => `${one}/${other}`)),
  ];
  const words = ["a", "b", "c", "ab"];
  const names = words.flatMap((one) => [one, ...words.flatMap((other) => [`${one}/${other}`, `${one}/${other}/a`])]);
  const matched = globs.map((match) => ({ match, names: new Set(names.filter(compileGlob(match).matches)) }));

  const wrong = matched.flatMap((first) =>
    matched
      .filter((second) => !second.names.isSubsetOf(first.names))
      .map(({ match }) => [{ match: first.match }, { match }])
      .filter((retention) => shadowedRules(parsePolicy({ retention })).length > 0),
  );

  expect(wrong).toEqual([]);
});

test.each([
  ["team", []],
  ["*a".repeat(90), [{ message: expect.stringContaining("too large to check") }]],
])("500 rules are checked, or said not to be (%#)", (prefix, warnings) => {
  const retention = Array.from({ length: 500 }, (_, at) => ({ match: `${prefix}-${at}/*` }));

  expect(shadowedRules(parsePolicy({ retention }))).toMatchObject(warnings);
});
