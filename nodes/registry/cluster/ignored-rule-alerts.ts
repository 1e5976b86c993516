import type { AlertJson } from "../../../shared/api/cluster.ts";
import type { OidcRule } from "../../../shared/auth/oidc-rule.ts";
import { missingOwnerProblem } from "../../../shared/auth/public-issuers.ts";

/** Only those who may view the accounts learn which rules, because a rule names an account. */
export function ignoredRuleAlerts(rules: readonly OidcRule[], isViewer: boolean): readonly AlertJson[] {
  const common = { severity: "critical", kind: "oidc-rule-ignored" } as const;
  if (!isViewer) return rules.length === 0 ? [] : [{ ...common, summary: "an OIDC rule is ignored" }];
  // Most rules are in the configuration of every member.
  return [...new Map(rules.map((rule) => [`${rule.name} ${rule.issuer}`, rule])).values()].map((rule) => ({
    ...common,
    summary: `the OIDC rule ${rule.name} is ignored`,
    cause: `its claims ${missingOwnerProblem(rule)}`,
    advice: "change it at every node that has it, and restart those",
  }));
}
