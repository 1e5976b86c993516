import { expect, test } from "vitest";
import { parseRegion } from "../../../../shared/cluster/identity.ts";
import { parsePolicy } from "../../../../shared/policy/policy.ts";
import { describeUnsatisfiable, unsatisfiableRules } from "../../../../shared/policy/unsatisfiable-rules.ts";

const REGIONS = ["eu", "us"].map((name) => parseRegion(name));
const TWO = { match: "prod/**", writeConcern: { regions: 2 } };
const THREE = { match: "prod/**", writeConcern: { regions: 3 } };
const EU_ONLY = { match: "prod/eu/**", regions: { us: "never" } } as const;

test.each([
  { when: "the regions suffice", replication: [TWO], lines: [] },
  { when: "no image meets the rule", replication: [{ match: "**" }, THREE], lines: [] },
  { when: "barred images meet an earlier rule", replication: [EU_ONLY, TWO], lines: [] },
  {
    when: "a later rule bars some of its images",
    replication: [TWO, EU_ONLY],
    lines: ["replication rule 1 (prod/**) has a write concern of 2 regions, but only eu can hold prod/eu/**"],
  },
  {
    when: "a rule for some tags asks for too many",
    replication: [{ ...THREE, tags: "v*" }, { match: "prod/api" }],
    lines: ["replication rule 1 (prod/**:v*) has a write concern of 3 regions, but only eu, us can hold its images"],
  },
  {
    when: "the only allowed region is gone",
    replication: [{ match: "ap/**", regions: { ap: "lazy", "*": "never" } } as const],
    lines: ["replication rule 1 (ap/**) needs a region, but none can hold its images"],
  },
])("names $lines.length rules when $when", ({ replication, lines }) => {
  expect(unsatisfiableRules(parsePolicy({ replication }), REGIONS).found.map(describeUnsatisfiable)).toEqual(lines);
});
