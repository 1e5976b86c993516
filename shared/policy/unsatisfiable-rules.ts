/** Finds replication rules that need more regions than may hold their images. It compares globs, not existing names. */
import type { Region } from "../cluster/identity.ts";
import { covers } from "../glob/compare.ts";
import type { Glob } from "../glob/glob.ts";
import type { Policy } from "./policy.ts";
import { formatRule, ruleJson } from "./rule.ts";
import { canFail, modeInRule, type ReplicationRule } from "./sections/replication.ts";

export type UnsatisfiableRule = {
  readonly rule: ReplicationRule;
  /** The repositories concerned: those of the rule, or the part of them that another rule bars from regions. */
  readonly scope: Glob;
  readonly allowed: readonly Region[];
};

/** `regions` are those that store blobs. */
export function unsatisfiableRules(policy: Policy, regions: readonly Region[]): readonly UnsatisfiableRule[] {
  if (policy.isUnknown) return [];
  const scopes = new Map([...policy.replication, ...policy.neverRules].map(({ match }) => [match.pattern, match]));
  return [...scopes.values()].flatMap((scope) => {
    const allowed = regionsAllowedFor(policy, scope, regions);
    return applicableRules(policy, scope)
      .filter(({ writeConcern }) => writeConcern.regions > allowed.length)
      .filter(
        ({ match }) =>
          match.pattern === scope.pattern || allowed.length < regionsAllowedFor(policy, match, regions).length,
      )
      .map((rule) => ({ rule, scope, allowed }));
  });
}

/** Returns a rule whose write concern needs one of the regions that are in `before` and not in `after`. */
export function writeConcernLost(
  policy: Policy,
  before: readonly Region[],
  after: readonly Region[],
): UnsatisfiableRule | undefined {
  if (after.length === before.length) return undefined;
  return unsatisfiableRules(policy, after).find(
    ({ rule, scope, allowed }) =>
      rule.writeConcern.regions > 1 && allowed.length < regionsAllowedFor(policy, scope, before).length,
  );
}

/** `allowed` are the reachable regions that may hold the images, and `unreachable` the others that may. */
export type UnmetConcern = UnsatisfiableRule & { readonly unreachable: readonly Region[] };

/** Returns the rules whose pushes fail while only `reachable`, of all `regions` that store blobs, can be reached. */
export function unmetConcerns(
  policy: Policy,
  regions: readonly Region[],
  reachable: readonly Region[],
): readonly UnmetConcern[] {
  if (!policy.replication.some(({ writeConcern }) => canFail(writeConcern))) return [];
  const others = regions.filter((region) => !reachable.includes(region));
  return unsatisfiableRules(policy, reachable)
    .filter(({ rule }) => canFail(rule.writeConcern))
    .map((unmet) => ({ ...unmet, unreachable: regionsAllowedFor(policy, unmet.scope, others) }));
}

export function describeUnsatisfiable({ rule, scope, allowed }: UnsatisfiableRule): string {
  const { regions } = rule.writeConcern;
  const need = regions > 1 ? `has a write concern of ${regions} regions` : "needs a region";
  const holders = allowed.length === 0 ? "none" : `only ${allowed.join(", ")}`;
  const images = scope.pattern === rule.match.pattern ? "its images" : scope.pattern;
  return `replication ${formatRule(ruleJson(rule))} ${need}, but ${holders} can hold ${images}`;
}

export function regionsAllowedFor({ neverRules }: Policy, scope: Glob, regions: readonly Region[]): readonly Region[] {
  const barring = neverRules.filter(({ match }) => covers(match, scope));
  return regions.filter((region) => barring.every((rule) => modeInRule(rule, region) !== "never"));
}

/** Returns the matching rules up to the first one without `tags`, which shadows all later rules. */
function applicableRules({ replication }: Policy, scope: Glob): readonly ReplicationRule[] {
  const matching = replication.filter(({ match }) => covers(match, scope));
  const last = matching.findIndex(({ tags }) => tags === undefined);
  return last < 0 ? matching : matching.slice(0, last + 1);
}
