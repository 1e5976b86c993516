/** Which rules of the policy applied to a drill's images. A drill says nothing about the others. */
import type { RuleJson } from "../../../shared/api/policies.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import type { Policy } from "../../../shared/policy/policy.ts";
import { firstMatch, type Rule, ruleJson } from "../../../shared/policy/rule.ts";
import type { ImageName } from "../load-images.ts";

/** `images` counts the acknowledged pushes to which the rule applied. */
export type ExercisedRule = { readonly section: string; readonly rule: RuleJson; readonly images: number };

export function exercisedRules(policy: Policy, pushed: readonly ImageName[]): readonly ExercisedRule[] {
  const { replication, immutable, retention, quotas, security, exports, neverRules } = policy;
  const sections: Record<string, readonly Rule[]> = {
    replication,
    immutable,
    retention,
    quotas,
    security: security.flat(),
    exports,
  };
  // These apply wherever they stand. Of the others, only the first of its section that matches does.
  const unordered = new Set<Rule>([...neverRules, ...immutable, ...exports]);
  const images = pushed.map(({ repository, tag }) => [parseRepositoryName(repository), parseTag(tag)] as const);
  return Object.entries(sections).flatMap(([section, rules]) =>
    rules.map((rule) => {
      const rivals = unordered.has(rule) ? [rule] : rules;
      const covered = images.filter(([repo, tag]) => firstMatch(rivals, repo, tag) === rule);
      return { section, rule: ruleJson(rule), images: covered.length };
    }),
  );
}
