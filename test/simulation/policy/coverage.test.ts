/** What the rules of a policy cover, on a simulated node. */
import { beforeAll, expect, test } from "vitest";
import { type PolicyDocument, parsePolicy } from "../../../shared/policy/policy.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { tag } from "../placement/placing.ts";
import { named } from "./repository.ts";

let eu: Member;

beforeAll(async () => {
  eu = (await SimCluster.start(["eu-1"])).at("eu-1");
  for (const name of ["prod/payments/api:v1", "prod/payments/api:v2", "prod/payments/api:latest", "team-a/web:1.4.0"]) {
    await tag(eu, name, named("image").bytes);
  }
});

async function coverageOf(document: PolicyDocument, tagsMsMax?: number) {
  const { coverage, warnings } = await eu.run(
    async ({ countRuleCoverage }) => await countRuleCoverage(parsePolicy(document), SIGNAL, { tagsMsMax }),
  );
  return { coverage, warnings: warnings.map(({ message }) => message) };
}

test("a rule covers what no earlier one takes, but immutable and never cover all that they match", async () => {
  const { coverage, warnings } = await coverageOf({
    replication: [{ match: "**" }, { match: "prod/**", regions: { us: "never" } }],
    immutable: [{ match: "**" }, { match: "**", tags: "v*" }],
    retention: [{ match: "**", tags: "v1" }, { match: "**", tags: "v*" }, { match: "prod/**" }, { match: "none" }],
    quotas: [{ match: "team-a/**", size: "1GiB" }],
    security: [{ match: "prod/**" }, { match: "**" }],
  });

  expect(coverage.map(({ section, repositories, tags }) => [section, repositories, tags].join(" ").trim())).toEqual([
    "replication 2",
    "replication 1",
    "immutable 2",
    "immutable 1 2",
    "retention 1 1",
    "retention 1 1",
    "retention 1",
    "retention 0",
    "quotas 1",
    "security 1",
    "security 1",
  ]);
  expect(warnings).toEqual([]);
});

test.each([
  ["registry.example.com/prod/**", "prod/**"],
  ["registry.example.com/prod/*", "prod/**"],
  ["prod/*", "prod/**"],
  ["prod", "prod/**"],
  ["*", "**"],
  ["team*", "team*{,/**}"],
  ["payments/api", "**/payments/api"],
  ["prdo/**", "prod/**"],
  ["prod/payment/*", "prod/payments/*"],
  ["staging/**", undefined],
])("a protection of %s covers nothing, and %s is suggested", async (match, likely) => {
  const never = { match, regions: { us: "never" } } as const;
  const { warnings } = await coverageOf({ replication: [never], immutable: [{ match }], security: [{ match }] });

  const hint = likely === undefined ? " yet" : `; did you mean "${likely}"?`;
  expect(warnings).toEqual(
    ["replication", "immutable", "security"].map((name) => `${name} rule 1 (${match}) covers no repository${hint}`),
  );
});

test.each([
  ["team-a/**", "v*", ', whose tags are like 1.4.0; did you mean "[0-9]*"?'],
  ["prod/**", "V*", ', whose tags are like latest; did you mean "v*"?'],
  ["prod/**", "[0-9]*", ', whose tags are like latest; did you mean "v[0-9]*"?'],
  ["prod/**", "lastest", ', whose tags are like latest; did you mean "latest"?'],
  ["prod/**", "release-*", ", whose tags are like latest"],
])("an immutable rule for %s:%s covers no tag", async (match, tags, rest) => {
  expect((await coverageOf({ immutable: [{ match, tags }] })).warnings).toEqual([
    `immutable rule 1 (${match}:${tags}) covers no tag in 1 repository${rest}`,
  ]);
});

test("only the first twenty warnings get a suggestion, because each takes much work", async () => {
  const rules = Array.from({ length: 30 }, (_, at) => ({ match: `{team-a/web,other${at}}`, tags: "v1.4.0" }));

  const { warnings } = await coverageOf({ immutable: rules });

  expect(warnings).toHaveLength(30);
  expect(warnings.filter((message) => message.includes("did you mean"))).toHaveLength(20);
});

test("a security rule whose repositories all meet an earlier rule is named", async () => {
  expect((await coverageOf({ security: [{ match: "*/payments/*" }, { match: "prod/**" }] })).warnings).toEqual([
    "security rule 2 (prod/**) covers no repository: those that it matches meet an earlier rule first",
  ]);
});

test("a count that was cut short says so, and does not pass for a finding", async () => {
  expect(await coverageOf({ immutable: [{ match: "**", tags: "1.*" }] }, 0)).toEqual({
    coverage: [
      { section: "immutable", rule: { number: 1, match: "**", tags: "1.*" }, repositories: 0, tags: 0, partial: true },
    ],
    warnings: ["immutable rule 1 (**:1.*) covers none of the tags that were read; meridian policy plan reads them all"],
  });
});
