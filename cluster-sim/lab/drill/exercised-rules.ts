/** Which rules of the policy applied to a drill's images, and what became of those. A drill says nothing about other rules. */
import type { RuleJson } from "../../../shared/api/policies.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import type { Policy } from "../../../shared/policy/policy.ts";
import { firstMatch, type Rule, ruleJson } from "../../../shared/policy/rule.ts";
import type { RequestRecord } from "../request-log.ts";

export type ImageTotals = {
  /** Acknowledged pushes. */
  readonly images: number;
  readonly deletedByRetention: number;
  readonly lost: number;
  readonly rpoMs: number;
  /** The policy would never have copied some lost image, so a longer drill would measure a longer RPO. */
  readonly isRpoUnbounded: boolean;
};

export type ExercisedRule = ImageTotals & { readonly section: string; readonly rule: RuleJson };

export function exercisedRules(
  policy: Policy,
  pushed: readonly RequestRecord[],
  totalsOf: (pushes: readonly RequestRecord[]) => ImageTotals,
): { readonly rules: readonly ExercisedRule[]; readonly withoutReplicationRule: ImageTotals } {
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
  const byFirstMatch = (rivals: readonly Rule[]): ReadonlyMap<Rule | undefined, readonly RequestRecord[]> =>
    Map.groupBy(pushed, ({ repository, tag }) => firstMatch(rivals, parseRepositoryName(repository), parseTag(tag)));
  const rules = Object.entries(sections).flatMap(([section, all]) => {
    const inOrder = byFirstMatch(all);
    return all.map((rule) => {
      const pushes = (unordered.has(rule) ? byFirstMatch([rule]) : inOrder).get(rule);
      return { section, rule: ruleJson(rule), ...totalsOf(pushes ?? []) };
    });
  });
  return { rules, withoutReplicationRule: totalsOf(byFirstMatch(replication).get(undefined) ?? []) };
}
