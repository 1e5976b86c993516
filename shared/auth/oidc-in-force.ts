/**
 * Turns OIDC rules into the credentials that are in force.
 *
 * Nothing lets a token pass to a wider rule than the one that was meant for it. So a rule that cannot be used still
 * matches, and denies. Of concurrent versions, the latest gives the order, and all must admit the token.
 */

import { isJsonArray, isJsonObject } from "../encoding/json.ts";
import { canonicalJson, isSameJson } from "../encoding/same-json.ts";
import { checkValue } from "../yaml/check-value.ts";
import { signingKeysIn } from "./jwks.ts";
import { allows, areCoveredBy, hasGrantsOf, stricterBefore } from "./oidc-precedence.ts";
import { type OidcRule, sessionMsOf } from "./oidc-rule.ts";
import { OIDC_SECTION_RULE, type OidcSectionRule, oidcProblems } from "./oidc-section.ts";
import { missingOwnerProblem } from "./public-issuers.ts";
import { hashSecret } from "./secret-hash.ts";
import type { AppliedSection, StoredSection } from "./sections.ts";

/** As much of an unusable rule as can be read. What is missing matches every token. */
export type UnusableRule = Partial<Pick<OidcRule, "name" | "issuer" | "audience" | "claims">> & {
  readonly problem: string;
};

/** A rule with at most one key, so that removing a key ends only the logins made with it. */
export type RuleCredential = {
  readonly id: string;
  readonly oidc: OidcRule;
  /** The unusable rules that precede this one. A token that matches any of them is refused. */
  readonly deniedBy?: readonly UnusableRule[];
  /** Set while the section has several versions. Each must admit the token as the same account, with at least these grants. */
  readonly allVersions?: readonly (readonly RuleCredential[])[];
};

export type RulesInForce = {
  readonly credentials: readonly RuleCredential[];
  readonly unusable: readonly UnusableRule[];
  /** The names of all rules, also of those that admit nobody now. */
  readonly names: ReadonlySet<string>;
};

/** Ignores `grants`: a rule that only gains some keeps its sessions. */
export function fingerprintOf(rule: OidcRule): string {
  const { issuer, audience, claims, name, keys } = rule;
  return hashSecret(canonicalJson([issuer, audience, claims, name, sessionMsOf(rule), keys]));
}

export function rulesByKey({ jwks, ...rule }: OidcSectionRule): readonly OidcRule[] {
  return jwks === undefined ? [rule] : signingKeysIn(jwks.keys).keys.map((key) => ({ ...rule, keys: [key] }));
}

/**
 * Returns the IDs to store with `rules`. A rule that is in force keeps its own, and so its sessions, unless a stricter
 * rule now takes some of its tokens. `ofNodes` has the rules of each node's `auth.oidc`, which that node tried first.
 */
export function credentialIdsOf(
  rules: readonly OidcSectionRule[],
  inForce: readonly RuleCredential[],
  revision: string,
  ofNodes: readonly (readonly OidcRule[])[] = [],
): Record<string, string[]> {
  const current = Map.groupBy(inForce, ({ oidc }) => fingerprintOf(oidc));
  const orders = [inForce.map(({ oidc }) => oidc), ...ofNodes].map(orderOf);
  const wanted = orderOf(rules.flatMap(rulesByKey));
  const ids = wanted.rules.entries().map(([fingerprint, rule]): [string, string[]] => {
    const kept = (current.get(fingerprint) ?? []).filter(({ oidc }) => hasGrantsOf(rule, oidc)).map(({ id }) => id);
    const stricter = kept.length === 0 ? [] : (wanted.stricterThan(fingerprint) ?? []);
    const isKept = kept.length > 0 && orders.every((order) => hasHeldBack(order, fingerprint, stricter));
    // The revision keeps the sessions of a removed rule from coming back with it.
    return [fingerprint, isKept ? [...new Set(kept)] : [hashSecret(`${fingerprint} ${revision}`)]];
  });
  return Object.fromEntries(ids);
}

/** A list of rules by their fingerprints, without those that repeat an earlier one. */
type Order = {
  readonly rules: ReadonlyMap<string, OidcRule>;
  /** Returns `undefined` if the list lacks that rule. */
  readonly stricterThan: (fingerprint: string) => readonly OidcRule[] | undefined;
};

function orderOf(all: readonly OidcRule[]): Order {
  const rules = new Map<string, OidcRule>();
  for (const rule of all) rules.getOrInsert(fingerprintOf(rule), rule);
  const [fingerprints, distinct] = [[...rules.keys()], [...rules.values()]];
  return {
    rules,
    stricterThan: (one) => (rules.has(one) ? stricterBefore(distinct, fingerprints.indexOf(one)) : undefined),
  };
}

/**
 * Whether, in that order, no token of `stricter` can have a session of the rule. An earlier rule that gave as much does
 * not show that, because the rule kept its sessions when that one was added.
 */
function hasHeldBack(order: Order, fingerprint: string, stricter: readonly OidcRule[]): boolean {
  return stricter.length === 0 || areCoveredBy(stricter, order.stricterThan(fingerprint) ?? stricter);
}

/** Takes the rules in their order, and tells each usable one which unusable ones precede it. */
export function inOrder(rules: readonly (RuleCredential | UnusableRule)[]): RulesInForce {
  const credentials: RuleCredential[] = [];
  let unusable: readonly UnusableRule[] = [];
  for (const rule of rules.map(withOwnerChecked)) {
    if ("problem" in rule) unusable = [...unusable, rule];
    else credentials.push(unusable.length === 0 ? rule : { ...rule, deniedBy: unusable });
  }
  const names = [...credentials.map(({ oidc }) => oidc.name), ...unusable.flatMap(({ name }) => name ?? [])];
  return { credentials, unusable, names: new Set(names) };
}

function withOwnerChecked(rule: RuleCredential | UnusableRule): RuleCredential | UnusableRule {
  if ("problem" in rule) return rule;
  const problem = missingOwnerProblem(rule.oidc);
  return problem === undefined ? rule : { ...rule.oidc, problem: `its claims ${problem}` };
}

/** `localNames` are those of users and robots, which may have been added while a rule was, in a partition. */
export function rulesInForce({ versions, revision }: AppliedSection, localNames: ReadonlySet<string>): RulesInForce {
  const all = versions.map((version) => inOrder(readVersion(version, localNames)));
  const allVersions = all.map(({ credentials }) => credentials);
  const [latest = []] = allVersions;
  return {
    credentials: allVersions.length === 1 ? latest : narrowed(latest, allVersions, revision),
    unusable: all.flatMap(({ unusable }) => unusable),
    names: new Set(all.flatMap(({ names }) => [...names])),
  };
}

function readVersion(
  { content = [], ids = {}, sharedNames = [] }: StoredSection,
  localNames: ReadonlySet<string>,
): readonly (RuleCredential | UnusableRule)[] {
  const seen = new Set<string>();
  return (isJsonArray(content) ? content : [undefined]).flatMap((raw): readonly (RuleCredential | UnusableRule)[] => {
    const checked = checkValue(OIDC_SECTION_RULE, raw);
    if (checked.kind === "invalid") return [{ ...readablePart(raw), problem: "this node cannot read it" }];
    const rule = checked.value;
    const [mistake] = oidcProblems([rule]);
    if (mistake !== undefined) return [{ ...rule, problem: `its ${mistake.path[2]} ${mistake.message}` }];
    if (localNames.has(rule.name) && !sharedNames.includes(rule.name)) {
      return [{ ...rule, problem: "a user or a robot has its name" }];
    }
    return rulesByKey(rule).flatMap((oidc) => {
      const fingerprint = fingerprintOf(oidc);
      // No token reaches a rule that repeats an earlier one, but it would share that one's IDs.
      if (seen.has(fingerprint)) return [];
      seen.add(fingerprint);
      return (ids[fingerprint] ?? [fingerprint]).map((id) => ({ id, oidc }));
    });
  });
}

function readablePart(raw: unknown): Omit<UnusableRule, "problem"> {
  const { name, issuer, audience, claims } = isJsonObject(raw) ? raw : {};
  const checked = checkValue(OIDC_SECTION_RULE.properties.claims, claims);
  return {
    ...(typeof name === "string" && { name }),
    ...(typeof issuer === "string" && { issuer }),
    ...(typeof audience === "string" && { audience }),
    ...(checked.kind === "valid" && { claims: checked.value }),
  };
}

/**
 * A rule keeps its ID only if every version has it, and after the same stricter rules, because a session does not say
 * which claims it was made for.
 */
function narrowed(
  latest: readonly RuleCredential[],
  allVersions: readonly (readonly RuleCredential[])[],
  revision: string,
): readonly RuleCredential[] {
  const byAccount = allVersions.map((version) => Map.groupBy(version, ({ oidc }) => `${oidc.name} ${oidc.issuer}`));
  const orders = allVersions.map((version) => orderOf(version.map(({ oidc }) => oidc)));
  return latest.flatMap((credential) => {
    const { id, oidc } = credential;
    const candidates = byAccount.map((version) => version.get(`${oidc.name} ${oidc.issuer}`) ?? []);
    if (candidates.some(({ length }) => length === 0)) return [];
    const isSame = (other: RuleCredential): boolean => other.id === id && hasGrantsOf(other.oidc, oidc);
    const fingerprint = fingerprintOf(oidc);
    const stricter = orders.flatMap((order) => order.stricterThan(fingerprint) ?? []);
    const isInAll = candidates.every((version) => version.some(isSame));
    if (isInAll && orders.every((order) => hasHeldBack(order, fingerprint, stricter))) {
      return { ...credential, allVersions };
    }

    const rivals = candidates.flatMap((version) => {
      const alike = version.filter((other) => fingerprintOf(other.oidc) === fingerprint);
      return (alike.length > 0 ? alike : version).map((other) => other.oidc);
    });
    return { ...credential, id: hashSecret(`${id} ${revision}`), oidc: limitedBy(oidc, rivals), allVersions };
  });
}

/** Returns the rule with the shortest session, and with the grants that all of `rivals` have too. */
function limitedBy(rule: OidcRule, rivals: readonly OidcRule[]): OidcRule {
  const sessionMs = Math.min(...[rule, ...rivals].map(sessionMsOf));
  const grants = (rule.grants ?? []).flatMap(({ allow: all, match }) => {
    const allow = all.filter((right) => rivals.every((rival) => allows(rival.grants ?? [], right, match)));
    return allow.length === 0 ? [] : { allow, match };
  });
  return {
    ...rule,
    ...(sessionMs < sessionMsOf(rule) && { session: `${Math.floor(sessionMs / 1000)}s` }),
    ...(!isSameJson(grants, rule.grants ?? []) && { grants }),
  };
}
