import { expect, test } from "vitest";
import { isPlacedOnlyOnLost, type NodeFate } from "../../../../nodes/cli/lab/drill/unbounded-rpo.ts";
import { parsePolicy } from "../../../../shared/policy/policy.ts";

/** The hash ring prefers us for this repository, and then ap. */
const PUSH = { repository: "misc/x", tag: "v1", region: "eu" };
const EU_ONLY = { regions: { eu: "eager", "*": "never" } } as const;

test.each([
  [{}, "eu-1 us-1", "", true],
  [{}, "eu-1", "", false],
  [{}, "eu-1 ap-1", "", false],
  [{}, "eu-1", "us-1", false],
  [{}, "eu-1 ap-1", "us-1", true],
  [{ minRegions: 1 }, "eu-1", "", true],
  [{ minRegions: 1, copies: 2 }, "eu-1", "", false],
  [{ minRegions: 3 }, "eu-1 us-1", "", false],
  [{ regions: { ap: "eager" } }, "eu-1 us-1", "", false],
  [{ regions: { ap: "eager" } }, "eu-1 ap-1", "", true],
  [EU_ONLY, "eu-1", "", false],
  [EU_ONLY, "eu-1 eu-2", "", true],
] as const)("under %j, with %s lost and %j absent, the RPO is unbounded: %s", (rule, lost, absent, isUnbounded) => {
  const nodes = ["eu-1", "eu-2", "us-1", "ap-1"].map((name): NodeFate => {
    const fate = absent.includes(name) ? "absent" : "survived";
    return { name, region: name.slice(0, 2), fate: lost.includes(name) ? "lost" : fate };
  });

  expect(isPlacedOnlyOnLost(parsePolicy({ replication: [{ match: "**", ...rule }] }), PUSH, nodes)).toBe(isUnbounded);
});
