import * as fc from "fast-check";
import { expect, test } from "vitest";
import { claimValuesFor, grantsFor, templateProblem } from "../../../../shared/auth/claim-grants.ts";
import { Permissions } from "../../../../shared/auth/permissions.ts";
import type { JsonObject } from "../../../../shared/encoding/json.ts";
import { isRepositoryName } from "../../../../shared/oci/reference.ts";

function grantsOf(match: string, claims: JsonObject, allow = ["push"]) {
  const rule = { claims: {}, grants: [{ allow, match }] };
  return grantsFor("ci", rule, claimValuesFor(rule, claims));
}

test.each([
  ["ci/{repository}", { repository: "Acme/My-API" }, "ci/acme/my-api"],
  ["ci/{repository}/**", { repository: "acme/a.b" }, "ci/acme/a.b/**"],
  ["{dev,test}/{repository}{,-cache}", { repository: "acme/api" }, "{dev,test}/acme/api{,-cache}"],
  ["ci/{base,{repository}}", { repository: "acme/api" }, "ci/{base,acme/api}"],
  ["ci/{a}/{b}", { a: "x", b: "y" }, "ci/x/y"],
  ["ci/{/kubernetes.io/namespace}", { "kubernetes.io": { namespace: "shop" } }, "ci/shop"],
  ["ci/{/a~1b/c}", { "a/b": { c: "shop" } }, "ci/shop"],
  ["ci/{example.com/project}", { "example.com/project": "shop" }, "ci/shop"],
  ["base/**", {}, "base/**"],
  ["ci/{a}", { a: "a".repeat(252) }, `ci/${"a".repeat(252)}`],
])("%s with %j grants on one glob", (template, claims, match) => {
  expect(grantsOf(template, claims)).toEqual([{ who: "ci", right: "push", match }]);
});

test.each(
  [
    ["*", "**", "acme/*", "ap?", "{a,b}", "a,b", "[a-z]", "!a", "..", "a/../b", "a/", "/a", "a b", "a\n", ""],
    ["{repository}", "$&", "acme/.github", "\u212Aey", "\u0130", "a".repeat(253), 7, true, null, undefined],
    [["api"], { name: "api" }],
  ]
    .flat()
    .map((repository) => ({ repository })),
)("the claim $repository grants nothing", (claims) => {
  expect(grantsOf("ci/{repository}", claims)).toEqual([]);
});

test("a missing claim is not found in a prototype or by its dots, and costs only its own grant", () => {
  expect(grantsOf("ci/{constructor}", {})).toEqual([]);
  expect(grantsOf("ci/{/constructor/name}", {})).toEqual([]);
  expect(grantsOf("ci/{a.b}", { a: { b: "x" } })).toEqual([]);
  const grants = ["ci/{a}", "base/**"].map((match) => ({ allow: ["pull"], match }));
  expect(grantsFor("ci", { claims: {}, grants }, {}).map(({ match }) => match)).toEqual(["base/**"]);
});

test("a stored rule gives nothing that a file may not ask for", () => {
  expect(grantsOf("**", {}, ["admin", "view", "delete"]).map(({ right }) => right)).toEqual(["delete"]);
  expect(grantsOf("{repository}", { repository: "prod/api" })).toEqual([]);
});

test.each([
  ["{repository}", {}, "could then choose any repository"],
  ["{repository}/**", { repository_owner_id: "65" }, "could then choose any repository"],
  ["{repository}", { repository: "acme*" }, "could then choose any repository"],
  ["{,ci/}{repository}", {}, "could then choose any repository"],
  ["*/{repository}", {}, "could then choose any repository"],
  ["ci-{repository}/app", {}, "could then choose any repository"],
  ["!ci/{repository}", {}, "could then choose any repository"],
  ["ci/{repository}*", {}, "a wildcard beside a claim"],
  ["ci/{repository}{,-*}", {}, "a wildcard beside a claim"],
  ["ci/[{repository}]", {}, "a wildcard beside a claim"],
  ["ci/{ repository }", {}, "has no claim's name"],
  ["ci/${{repository}}", {}, "no repository has such a name"],
  ["CI/{a}/{b}", {}, 'is "CI/{a}/{b}", but no repository has such a name'],
  ["ci/{repository", {}, "unmatched"],
  ["ci/{}", {}, "two or more alternatives"],
])("%s is refused in a rule with %j", (template, claims, problem) => {
  expect(templateProblem(template, claims)).toContain(problem);
});

test.each([
  ["{repository}", { repository: "acme/*" }],
  ["{/kubernetes.io/namespace}/**", { "kubernetes.io": { namespace: "shop" } }],
  ["ci/team-{repository}/*", {}],
])("%s is accepted in a rule with %j", (template, claims) => {
  expect(templateProblem(template, claims)).toBeUndefined();
});

test("a claim matches its literal name, and no other", async () => {
  const textOf = (...units: string[]) => fc.string({ unit: fc.constantFrom(...units), minLength: 1, maxLength: 4 });
  const value = fc.oneof(textOf(..."aK1._-/".split("")), textOf(..."ak/*?{},[]!^.\\\u212A".split("")));
  const templates = fc.constantFrom("ci/{a}", "ci/{x/y,{a}}");
  await fc.assert(
    fc.property(templates, value, textOf(..."ak1._-/".split("")), (template, a, other) => {
      const rights = new Permissions(grantsOf(template, { a }), []);
      const literal = `ci/${a.replaceAll("K", "k")}`;
      for (const name of [literal, `ci/${other}`, literal + other, literal.replaceAll(".", "a"), "ci/a", "ci/k"]) {
        expect(rights.find("ci", "push", name) !== undefined).toBe(name === literal && isRepositoryName(name));
      }
    }),
    { numRuns: 1000 },
  );
});
