/** Selects what the `security` and `bans` sections demand of the images of one repository. */
import type { RepositoryName } from "../oci/reference.ts";
import { securityRulesFor } from "./evaluate.ts";
import { fingerprintOf, type SectionFingerprint } from "./fingerprint.ts";
import type { Policy } from "./policy.ts";
import { firstMatch } from "./rule.ts";
import type { Ban } from "./sections/bans.ts";
import { exceptionsFor, liftsBans, type SecurityRule } from "./sections/security.ts";

export type GateRules = {
  /** At most one, unless versions of the policy conflict. */
  readonly rules: readonly SecurityRule[];
  /** By their subject. A ban that an exception lifts on that day is left out. */
  readonly bans: Readonly<Record<Ban["kind"], ReadonlyMap<string, Ban>>>;
};

const NO_BANS: GateRules["bans"] = { vulnerability: new Map(), digest: new Map() };

const fingerprints = new WeakMap<Policy, SectionFingerprint>();

/** Returns what is enforced on a day. Rules with `enforce: false` are left out. */
export function gateRulesFor(policy: Policy, repo: RepositoryName, day: number): GateRules {
  const bans = { vulnerability: new Map<string, Ban>(), digest: new Map<string, Ban>() };
  for (const { entries, security } of policy.bans) {
    const rule = firstMatch(security, repo);
    for (const ban of entries.filter(({ match }) => match.matches(repo))) {
      const isLifted = rule !== undefined && exceptionsFor(rule, ban.subject, { repo, day }).some(liftsBans);
      if (ban.kind === "digest" || !isLifted) bans[ban.kind].getOrInsert(ban.subject, ban);
    }
  }
  return { rules: securityRulesFor(policy, repo).filter(({ isEnforced }) => isEnforced), bans };
}

/** Returns the rules with `enforce: false`. They are evaluated apart, so that they cannot weaken the others. */
export function warningRulesFor(policy: Policy, repo: RepositoryName): GateRules {
  const rules = securityRulesFor(policy, repo).filter(({ isEnforced }) => !isEnforced);
  return withoutWaiting({ rules, bans: NO_BANS });
}

/** Lets an image without a scan result pass, unless its rule says `unscanned: block`. */
export function withoutWaiting({ rules, bans }: GateRules): GateRules {
  return { rules: rules.map((rule) => ({ ...rule, awaitsFirstScan: false })), bans };
}

export function demandsNothing({ rules, bans }: GateRules): boolean {
  return rules.length + bans.vulnerability.size + bans.digest.size === 0;
}

export function hasGates({ security, bans }: Policy): boolean {
  return security.length + bans.length > 0;
}

/** Whether any rule or ban matches the repository, even one that only warns or is lifted. */
export function isGated(policy: Policy, repo: RepositoryName): boolean {
  return securityRulesFor(policy, repo).length > 0 || bansIn(policy, repo).length > 0;
}

export function bansIn({ bans }: Policy, repo: RepositoryName): readonly Ban[] {
  return bans.flatMap(({ entries }) => entries.filter(({ match }) => match.matches(repo)));
}

export function addsBans(before: Policy, after: Policy): boolean {
  const namesIn = ({ bans }: Policy): ReadonlySet<string> =>
    new Set(bans.flatMap(({ entries }) => entries.map(({ subject, match }) => `${subject} ${match.pattern}`)));
  return !namesIn(after).isSubsetOf(namesIn(before));
}

/** Changes with the two sections, and with the `never` rules, which can make a signature unreachable. */
export function gateFingerprint(policy: Policy): SectionFingerprint {
  return fingerprints.getOrInsertComputed(policy, ({ neverRules, security, bans }) =>
    fingerprintOf(neverRules, ...security, ...bans.map(({ entries }) => entries)),
  );
}

/** Marks the findings that are not banned, and for which all of the repository's rules have an exception. */
export function markIgnored<Found extends { readonly id: string }>(
  findings: readonly Found[],
  policy: Policy,
  when: { readonly repo: RepositoryName; readonly day: number },
): Found[] {
  const rules = securityRulesFor(policy, when.repo);
  const banned = gateRulesFor(policy, when.repo, when.day).bans.vulnerability;
  const isExcepted = ({ id }: Found): boolean =>
    rules.length > 0 &&
    !banned.has(id.toUpperCase()) &&
    rules.every((rule) => exceptionsFor(rule, id, when).length > 0);
  return findings.map((finding) => (isExcepted(finding) ? { ...finding, ignored: true } : finding));
}
