import { expect, test } from "vitest";
import { parseNodeId, parseRegion } from "../../../../shared/cluster/identity.ts";
import { FINDINGS_MAX } from "../../../../shared/policy/analysis.ts";
import { describeRelease } from "../../../../shared/policy/plan-text.ts";
import { type PolicyDocument, parsePolicy } from "../../../../shared/policy/policy.ts";
import { readPolicy } from "../../../../shared/policy/read-policy.ts";
import { firstReleaseRules, releaseRuleJson, releaseRules } from "../../../../shared/policy/release-rules.ts";
import { formatRule } from "../../../../shared/policy/rule.ts";

const REGIONS = ["eu", "us", "ap", "sa"].map(parseRegion);
const match = "prod/**";
const SUBJECT = "immutable rule 1 (prod/**:v*)";

function linesOf(replication: NonNullable<PolicyDocument["replication"]>, regionCount = 3): readonly string[] {
  const regions = REGIONS.slice(0, regionCount);
  const parsed = readPolicy(JSON.stringify({ replication, immutable: [{ match, tags: "v*" }] }), regions);
  if (parsed.kind === "invalid") throw new Error(JSON.stringify(parsed.mistakes));
  const members = new Map(regions.map((region) => [region, [1, 2, 3].map((n) => parseNodeId(`${region}-${n}`))]));
  return releaseRules(parsed.value, regions).found.map((one) =>
    describeRelease(releaseRuleJson(one, members), formatRule).replace(`${SUBJECT} `, ""),
  );
}

test("a tag needs a majority, or more regions if its write concern does", () => {
  const under = (regions: number) => linesOf([{ match, writeConcern: { regions } }], 4);

  expect([linesOf([]), under(2), under(4)]).toEqual([
    ["without a replication rule: an acknowledged tag keeps its digest (2 of 3 regions must agree)"],
    ["under replication rule 1 (prod/**): an acknowledged tag keeps its digest (3 of 4 regions must agree)"],
    [expect.stringContaining("(4 of 4 regions must agree)")],
  ]);
});

test("a never rule behind the rule that wins gets a line of its own", () => {
  const secret = { match: "prod/secret/**", regions: { us: "never", ap: "never" } } as const;

  expect(linesOf([{ match }, secret, { ...secret, match: "ci/**" }])).toEqual([
    expect.stringContaining("keeps its digest (2 of 3"),
    "under replication rule 1 (prod/**), in prod/secret/**: an acknowledged tag keeps its digest (2 of 3 nodes must agree)",
  ]);
  expect(linesOf([secret, { match }])).toEqual([
    expect.stringContaining("2 of 3 nodes"),
    expect.stringContaining("2 of 3 regions"),
  ]);
});

test("in one allowed region, its nodes must agree", () => {
  expect(linesOf([{ match, regions: { us: "never", ap: "never" } }])).toEqual([
    expect.stringContaining("(2 of 3 nodes must agree)"),
  ]);
});

test("a region that may not hold the images does not count, even if another rule bars it", () => {
  const replication = [{ match, writeConcern: { regions: 2 } }, { match: "**", regions: { sa: "never" } } as const];

  expect(linesOf(replication, 4)).toEqual([expect.stringContaining("keeps its digest (2 of 3 regions")]);
});

test("only regions: 1 makes no tag final", () => {
  expect(linesOf([{ match, writeConcern: { regions: 1 } }])).toEqual([
    expect.stringContaining("can give a tag two digests"),
  ]);
  expect(linesOf([{ match, writeConcern: { regions: 3, onTimeout: "degrade" } }])).toEqual([
    expect.stringContaining("(2 of 3 regions must agree, despite onTimeout: degrade; only regions: 1 gives that up)"),
  ]);
});

test("each replication rule that may apply to the tags has a line, and so do the tags that none covers", () => {
  const lines = linesOf([{ match: "ci/**" }, { match: "prod/api", writeConcern: { regions: 1 } }]);

  expect(lines).toEqual([
    expect.stringMatching(/^under replication rule 2 \(prod\/api\): a partition/),
    expect.stringMatching(/^without a replication rule: an acknowledged/),
  ]);
});

test("a rule with alternatives is paired only if one of them can match", () => {
  expect(linesOf([{ match: "{ci,test}/**" }])).toEqual([expect.stringContaining("without a replication rule")]);
  expect(linesOf([{ match: "{ci,prod}/**" }])[0]).toContain("under replication rule 1");
});

test("pairs that are too many to list are cut off, and still searched for each immutable rule", () => {
  const rules = (name: string) => Array.from({ length: 100 }, (_, at) => ({ match: `*/${name}${at}/**` }));
  const replication = rules("private").map((rule) => ({ ...rule, regions: { cn: "never" } as const }));
  const policy = parsePolicy({ immutable: rules("release"), replication });

  const listed = releaseRules(policy, REGIONS);
  const searched = firstReleaseRules(policy, REGIONS, (one) => (one.replication.number === 100 ? one : undefined));

  expect([listed.found.length, listed.isComplete]).toEqual([FINDINGS_MAX, false]);
  expect([searched.found.length, searched.isComplete]).toEqual([100, true]);
});

test("500 teams with a never rule and an immutable rule each are listed completely", () => {
  const immutable = Array.from({ length: 500 }, (_, at) => ({ match: `team${at}/**` }));
  const replication = immutable.map((rule) => ({ ...rule, regions: { sa: "never" } as const }));

  const { found, isComplete } = releaseRules(parsePolicy({ immutable, replication }), REGIONS);

  expect(isComplete).toBe(true);
  expect(found.map((one) => [one.replication.number, one.required])).toEqual(immutable.map((_, at) => [at + 1, 2]));
});
