/**
 * Decides which logins the cluster's `sso` section admits. The provider is asked only during a login, so the answer must
 * follow from what the login has recorded. A login that cannot be shown to meet the section is not admitted.
 *
 * A `require` pattern can stand in for a claim's value: if a new pattern matches the text of an old one, it matches
 * everything that the old one does.
 */

import { invariant } from "../invariant.ts";
import { parseDuration } from "../units.ts";
import type { Providers } from "./account.ts";
import { matchesClaim } from "./claim-pattern.ts";
import { endOf, type LoginEvidence, type Person, type SsoLogin } from "./person.ts";
import { SSO_DEFAULTS } from "./sso-defaults.ts";
import { type SsoInForce, type SsoSection, ssoSectionIn } from "./sso-section.ts";

/** Keeps the 64 logins of a person within the size of a replicated document. */
const CLAIM_LENGTH_MAX = 256;

/** A claim's name, and the patterns of which it must match one. */
export type Requirement = readonly [name: string, patterns: readonly string[]];

export type SsoRules = {
  readonly issuer: string;
  readonly clientId: string;
  readonly groupsClaim: string;
  readonly requirements: readonly Requirement[];
  readonly sessionMs: number;
};

/** Returns the person as the section admits them; the same object if it changes nothing. */
export type Admission = (stored: Person) => Person;

/** Joins concurrent versions of the section, so that a person must satisfy all. Returns `undefined` if nobody can. */
export function ssoRulesOf(versions: readonly SsoSection[]): SsoRules | undefined {
  const all = versions.map(rulesOfOne);
  const [first] = all;
  if (first === undefined || !all.every((one) => isSameClient(one, first))) return undefined;
  return {
    ...first,
    requirements: all.flatMap(({ requirements }) => requirements),
    sessionMs: Math.min(...all.map(({ sessionMs }) => sessionMs)),
  };
}

/** Selects what a login records of the person's claims: those that are required, except for the groups. */
export function claimsToRecord(
  claims: Readonly<Record<string, unknown>>,
  requirements: readonly Requirement[],
): NonNullable<LoginEvidence["claims"]> {
  const names = new Set(requirements.map(([name]) => name)).difference(new Set(["groups"]));
  const recorded = (name: string): string[] => {
    const values = [claims[name]].flat().filter((value) => matchesClaim("*", [value]));
    if (JSON.stringify(values).length <= CLAIM_LENGTH_MAX) return values.map(String);
    return requirements
      .filter(([required]) => required === name)
      .flatMap(([, patterns]) => patterns.find((pattern) => matchesClaim(pattern, values)) ?? []);
  };
  return Object.fromEntries(names.values().map((name) => [name, recorded(name)]));
}

/** Returns the names of the claims that are not known to meet the requirements. */
export function unmetRequirements(
  requirements: readonly Requirement[],
  { claims, matchedOneOf }: LoginEvidence,
  groups: readonly string[],
): string[] {
  const isMet = ([name, patterns]: Requirement): boolean => {
    const matches = (values: unknown): boolean => patterns.some((pattern) => matchesClaim(pattern, values));
    if (name === "groups") return matches(groups);
    const choices = matchedOneOf?.[name];
    return Array.isArray(choices) ? choices.every(matches) : matches(claims?.[name]);
  };
  return [...new Set(requirements.filter((one) => !isMet(one)).map(([name]) => name))];
}

/**
 * Ends the logins that the section does not admit, and shortens the others to its session. `providers` have the
 * members' `auth.sso`, which admitted the logins that have recorded no evidence.
 */
export function admissionBy(sso: SsoInForce, providers: readonly Pick<Providers, "sso">[]): Admission {
  if (sso.kind === "nodes") return (stored) => stored;
  const rules = sso.kind === "on" ? ssoRulesOf(sso.versions) : undefined;
  if (rules === undefined) return shutOut;
  const earlier = providers
    .flatMap(({ sso: published }) => (published === undefined ? [] : (ssoSectionIn(published) ?? [])))
    .map(rulesOfOne)
    .filter(({ issuer }) => isSameIssuer(issuer, rules.issuer));
  const earlierGroupsClaim = onlyValue(earlier.map(({ groupsClaim }) => groupsClaim));

  return (stored) => {
    const { issuer, groups, groupsClaim = earlierGroupsClaim } = stored;
    if (!isSameIssuer(issuer, rules.issuer) || groupsClaim !== rules.groupsClaim) return shutOut(stored);
    const logins = stored.logins.map((login) => admittedLogin(login, groups, rules, earlier));
    const isRecorded = stored.groupsClaim !== undefined || logins.length === 0;
    return isRecorded && logins.every((login, at) => login === stored.logins[at])
      ? stored
      : { ...stored, groupsClaim, logins };
  };
}

function shutOut(stored: Person): Person {
  if (stored.groups.length === 0 && stored.logins.every(({ isEnded }) => isEnded === true)) return stored;
  return { ...stored, groups: [], logins: stored.logins.map((login) => ({ ...login, isEnded: true })) };
}

function admittedLogin(
  login: SsoLogin,
  groups: readonly string[],
  { clientId, requirements, sessionMs }: SsoRules,
  earlier: readonly SsoRules[],
): SsoLogin {
  if (login.isEnded === true) return login;
  const evidence = login.evidence ?? inferredEvidence(login, earlier);
  if (evidence?.clientId !== clientId || unmetRequirements(requirements, evidence, groups).length > 0) {
    return { ...login, isEnded: true };
  }
  const shortenedToMs = login.startedMs + sessionMs;
  if (shortenedToMs < endOf(login)) return { ...login, evidence, shortenedToMs };
  return login.evidence === undefined ? { ...login, evidence } : login;
}

/** A login of release 0.8.0 does not say which node admitted it, so only what holds for each of them is known. */
function inferredEvidence({ hasMetRequire }: SsoLogin, earlier: readonly SsoRules[]): LoginEvidence | undefined {
  const clientId = onlyValue(earlier.map((one) => one.clientId));
  if (clientId === undefined) return undefined;
  const met = hasMetRequire === true ? earlier.filter(({ requirements }) => requirements.length > 0) : [];
  const byName = Map.groupBy(
    met.flatMap(({ requirements }) => requirements),
    ([name]) => name,
  );
  const common = byName
    .entries()
    .filter(([name, all]) => name !== "groups" && all.length === met.length)
    .map(([name, all]): [string, string[]] => [name, [...new Set(all.flatMap(([, patterns]) => patterns))]]);
  return { clientId, matchedOneOf: Object.fromEntries(common) };
}

function rulesOfOne(terms: SsoSection): SsoRules {
  const { issuer, clientId, groupsClaim = SSO_DEFAULTS.groupsClaim, require = {} } = terms;
  const sessionMs = parseDuration(terms.session ?? SSO_DEFAULTS.session);
  invariant(sessionMs !== undefined, "the settings were checked");
  const requirements = Object.entries(require).map(
    ([name, values]): Requirement => [name, [values].flat().map(String)],
  );
  return { issuer, clientId, groupsClaim, requirements, sessionMs };
}

function isSameClient(left: SsoRules, right: SsoRules): boolean {
  return (
    isSameIssuer(left.issuer, right.issuer) &&
    left.clientId === right.clientId &&
    left.groupsClaim === right.groupsClaim
  );
}

/** As in discovery, `https://host` and `https://host/` are the same. */
function isSameIssuer(left: string, right: string): boolean {
  return left === right || (URL.parse(left)?.href ?? left) === (URL.parse(right)?.href ?? right);
}

function onlyValue(values: readonly string[]): string | undefined {
  return new Set(values).size === 1 ? values[0] : undefined;
}
