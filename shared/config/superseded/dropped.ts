/** What the nodes' own keys have, and the first section of that kind lacks. It would stop working with that apply. */
import type { OidcStateJson, SsoStateJson } from "../../api/access-sections.ts";
import { fingerprintOf, rulesByKey } from "../../auth/oidc-in-force.ts";
import { describeRule, type OidcSectionRule } from "../../auth/oidc-section.ts";
import type { SsoSection } from "../../auth/sso-section.ts";
import { ssoKeysDropped } from "./sso.ts";

export function droppedRules({ ofNodes }: OidcStateJson, rules: readonly OidcSectionRule[]): readonly string[] {
  const kept = new Set(rules.flatMap(rulesByKey).map(fingerprintOf));
  return ofNodes
    .filter(({ rule }) => {
      const byKey = rulesByKey(rule);
      // A rule without keys admits nobody, but it keeps its tokens from later rules.
      return byKey.length === 0 || !byKey.every((one) => kept.has(fingerprintOf(one)));
    })
    .map(({ rule, nodes }) => `auth.oidc of ${nodes.join(", ")}: ${describeRule(rule)}`);
}

export function droppedSso({ ofNodes }: SsoStateJson, section: SsoSection | undefined): readonly string[] {
  return ofNodes.flatMap(({ settings, nodes }) => {
    const keys = section === undefined ? ["all of it"] : ssoKeysDropped(settings, section);
    return keys.length === 0 ? [] : `auth.sso of ${nodes.join(", ")}: ${keys.join(", ")}`;
  });
}
