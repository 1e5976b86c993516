import type { AlertJson } from "../../../shared/api/cluster.ts";
import type { UnusableRule } from "../../../shared/auth/oidc-in-force.ts";

/** Only those who may view the accounts learn which rules, because a rule names an account. */
export function ignoredRuleAlerts(rules: readonly UnusableRule[], isViewer: boolean): readonly AlertJson[] {
  const common = { severity: "critical", kind: "oidc-rule-ignored" } as const;
  if (!isViewer) return rules.length === 0 ? [] : [{ ...common, summary: "an OIDC rule is ignored" }];
  // A rule appears once for each of its keys, and for each version of the section.
  return [...new Map(rules.map((rule) => [`${rule.name} ${rule.issuer}`, rule])).values()].map((rule) => ({
    ...common,
    summary: `the OIDC rule ${rule.name ?? "without a name"} is ignored`,
    cause: rule.problem,
    advice: "it refuses every token that it matches; correct it in the access file, or at every node that has it",
  }));
}
