import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Glob } from "../../../../shared/glob/glob.ts";
import { parseRepositoryName, parseTag, type Tag } from "../../../../shared/oci/reference.ts";
import { type Policy, parsePolicy } from "../../../../shared/policy/policy.ts";
import { firstMatch, ruleJson } from "../../../../shared/policy/rule.ts";
import { followRuleOf, upstreamOf } from "../../../../shared/policy/sections/upstreams.ts";
import { cacheTag, withTagCache } from "../../../../shared/policy/tag-cache.ts";

const REPO = parseRepositoryName("hub/app");
const TAGS = ["v1", "v2", "x1", "latest"].map((tag) => parseTag(tag));
/** Makes a glob long enough to be cached, without changing which of `TAGS` it matches. */
const padded = (glob: string): string => `{${glob},${"z".repeat(120)}}`;

function lookUp(policy: Policy, tag: Tag): unknown {
  const retention = firstMatch(policy.retention, REPO, tag);
  const rules = [
    retention,
    firstMatch(policy.retention, REPO),
    firstMatch(policy.immutable, REPO, tag),
    firstMatch(policy.unexpirable, REPO, tag),
    followRuleOf(upstreamOf(policy.upstreams, REPO), tag),
  ];
  return [rules.map((rule) => rule && ruleJson(rule)), retention?.keep?.tags.some((glob) => glob.matches(tag))];
}

test("a policy with a tag cache gives each tag the same rules", async () => {
  const tags = fc.constantFrom("v*", "*1", "latest", "v2").chain((glob) => fc.constantFrom(glob, padded(glob)));
  const scope = { match: fc.constantFrom("**", "hub/app", "app", "other"), tags };
  const rules = <Rule>(rule: fc.Arbitrary<Rule>): fc.Arbitrary<Rule[]> =>
    fc.array(rule, { maxLength: 12, size: "max" });
  const documents = fc.record({
    immutable: rules(fc.record({ ...scope, expirable: fc.boolean() }, { requiredKeys: ["match"] })),
    retention: rules(fc.record({ ...scope, keepTags: rules(tags) }, { requiredKeys: ["match"] })),
    upstreams: rules(fc.record(scope, { requiredKeys: ["match"] })).map((follow) => [
      { prefix: "hub", url: "https://hub.test", follow },
    ]),
  });

  await fc.assert(
    fc.property(documents, (document) => {
      const policy = parsePolicy(document);
      const cached = withTagCache(policy, REPO);

      expect(TAGS.map((tag) => lookUp(cached, tag))).toEqual(TAGS.map((tag) => lookUp(policy, tag)));
    }),
    { numRuns: 300 },
  );
});

test("a cached tag is matched against no glob again", () => {
  let matches = 0;
  const counting: Glob = {
    pattern: "a".repeat(255),
    matches: () => {
      matches += 1;
      return false;
    },
  };
  const policy = parsePolicy({ retention: [{ match: "**" }, { match: "**" }, { match: "**", keepLast: 1 }] });
  const retention = policy.retention.map((rule) =>
    rule.keep === undefined
      ? { ...rule, tags: counting }
      : { ...rule, keep: { ...rule.keep, tags: [counting, counting] } },
  );
  const cached = withTagCache({ ...policy, retention }, REPO);

  for (const tag of TAGS) cacheTag(cached, REPO, tag);
  const matchesToCache = matches;
  for (const tag of TAGS) lookUp(cached, tag);

  expect([matchesToCache, matches]).toEqual([4 * TAGS.length, 4 * TAGS.length]);
});
