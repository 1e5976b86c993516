/**
 * Compares OIDC rules by the tokens that they match and by what they give. A session does not record its token's claims,
 * so the rules alone must show that the token would still get as much.
 */

import { isSameJson } from "../encoding/same-json.ts";
import { matchesClaim, patternsOverlap } from "./claim-pattern.ts";
import { type IssuerKey, type OidcRule, type RuleGrant, sessionMsOf } from "./oidc-rule.ts";

export function hasGrantsOf({ grants = [] }: OidcRule, other: OidcRule): boolean {
  return (other.grants ?? []).every(({ allow, match }) => allow.every((right) => allows(grants, right, match)));
}

export function allows(grants: readonly RuleGrant[], right: RuleGrant["allow"][number], match: string): boolean {
  return grants.some((grant) => grant.match === match && grant.allow.includes(right));
}

/** Returns the rules before the one at `at` that may take some of its tokens, and give them less. */
export function stricterBefore(rules: readonly OidcRule[], at: number): readonly OidcRule[] {
  const rule = rules[at];
  if (rule === undefined) return [];
  const givesAsMuch = (other: OidcRule): boolean =>
    other.name === rule.name && hasGrantsOf(other, rule) && sessionMsOf(other) >= sessionMsOf(rule);
  return rules.slice(0, at).filter((other) => mayOverlap(other, rule) && !givesAsMuch(other));
}

/** Whether each token that one of `rules` matches is also matched by one of `others`. */
export function areCoveredBy(rules: readonly OidcRule[], others: readonly OidcRule[]): boolean {
  // Most rules keep their order, so each search begins where the last one ended.
  let from = 0;
  return rules.every((rule) => {
    const offset = others.findIndex((_, step) => covers(others[(from + step) % others.length], rule));
    from += offset;
    return offset >= 0;
  });
}

/** Whether `after` admits, as the same account, each token that the rule at `at` of `before` has admitted. */
export function admitsAgain(before: readonly OidcRule[], at: number, after: readonly OidcRule[]): boolean {
  const rule = before[at];
  const found = rule === undefined ? -1 : after.findIndex((other) => other.name === rule.name && covers(other, rule));
  if (rule === undefined || found < 0) return false;
  const rivals = after.slice(0, found).filter((other) => other.name !== rule.name && mayOverlap(other, rule));
  return areCoveredBy(rivals, stricterBefore(before, at));
}

/** A pattern that matches the text of another pattern matches everything that the other does. */
function covers(wide: OidcRule | undefined, { issuer, audience, claims, keys }: OidcRule): boolean {
  if (wide?.issuer !== issuer || wide.audience !== audience) return false;
  return matchesClaim(wide.claims, claims) && isSameJson(wide.keys ?? null, keys ?? null);
}

function mayOverlap(left: OidcRule, right: OidcRule): boolean {
  if (left.issuer !== right.issuer || left.audience !== right.audience) return false;
  // Discovery may find any key.
  const sharesKey = left.keys?.some((key) => right.keys?.some((other) => isSameKey(key, other)) ?? true) ?? true;
  return sharesKey && patternsOverlap(left.claims, right.claims);
}

/** Ignores `kid`, because a token need not name its key. */
function isSameKey(left: IssuerKey, right: IssuerKey): boolean {
  return left["n"] === right["n"] && left["x"] === right["x"];
}
