/** Finds replication rules that need more regions than may hold their images. It compares globs, not existing names. */
import type { Region } from "../cluster/identity.ts";
import type { Glob } from "../glob/glob.ts";
import { AllowedRegions } from "./allowed-regions.ts";
import { type Analysis, analyze, type Findings, NO_FINDINGS } from "./analysis.ts";
import type { Policy } from "./policy.ts";
import { formatRule, ruleJson } from "./rule.ts";
import { canFail, type ReplicationRule, type WriteConcern } from "./sections/replication.ts";

export type UnsatisfiableRule = {
  readonly rule: ReplicationRule;
  /** The repositories concerned: those of the rule, or the part of them that another rule bars from regions. */
  readonly scope: Glob;
  readonly allowed: readonly Region[];
};

/** `regions` are those that store blobs. */
export function unsatisfiableRules(policy: Policy, regions: readonly Region[]): Findings<UnsatisfiableRule> {
  return analyze((analysis) => findUnsatisfiable(analysis, policy, regions, () => true));
}

/** Finds a rule whose write concern needs one of the regions that are in `before` and not in `after`. */
export function writeConcernLost(
  policy: Policy,
  before: readonly Region[],
  after: readonly Region[],
): Findings<UnsatisfiableRule> {
  if (after.length === before.length) return NO_FINDINGS;
  return analyze((analysis) => {
    const allowedBefore = new AllowedRegions(analysis, policy, before);
    return findUnsatisfiable(analysis, policy, after, ({ regions }) => regions > 1)
      .filter(({ scope, allowed }) => allowed.length < allowedBefore.of(scope).length)
      .take(1);
  });
}

/** `allowed` are the reachable regions that may hold the images, and `unreachable` the others that may. */
export type UnmetConcern = UnsatisfiableRule & { readonly unreachable: readonly Region[] };

/** Returns the rules whose pushes fail while only `reachable`, of all `regions` that store blobs, can be reached. */
export function unmetConcerns(
  policy: Policy,
  regions: readonly Region[],
  reachable: readonly Region[],
): Findings<UnmetConcern> {
  const others = regions.filter((region) => !reachable.includes(region));
  return analyze((analysis) => {
    const unreachable = new AllowedRegions(analysis, policy, others);
    return findUnsatisfiable(analysis, policy, reachable, canFail).map((unmet) => ({
      ...unmet,
      unreachable: unreachable.of(unmet.scope),
    }));
  });
}

export function describeUnsatisfiable({ rule, scope, allowed }: UnsatisfiableRule): string {
  const { regions } = rule.writeConcern;
  const need = regions > 1 ? `has a write concern of ${regions} regions` : "needs a region";
  const holders = allowed.length === 0 ? "none" : `only ${allowed.join(", ")}`;
  const images = scope.pattern === rule.match.pattern ? "its images" : scope.pattern;
  return `replication ${formatRule(ruleJson(rule))} ${need}, but ${holders} can hold ${images}`;
}

function* findUnsatisfiable(
  analysis: Analysis,
  policy: Policy,
  regions: readonly Region[],
  isWanted: (concern: WriteConcern) => boolean,
): Generator<UnsatisfiableRule> {
  const concerns = policy.replication.map(({ writeConcern }) => writeConcern).filter(isWanted);
  if (policy.isUnknown || concerns.length === 0) return;
  const mostRegions = Math.max(...concerns.map((concern) => concern.regions));
  const allowedRegions = new AllowedRegions(analysis, policy, regions);
  const scopes = new Map([...policy.replication, ...policy.neverRules].map(({ match }) => [match.pattern, match]));
  for (const scope of scopes.values()) {
    const allowed = allowedRegions.of(scope);
    if (allowed.length >= mostRegions) continue;
    for (const rule of policy.replication) {
      const { match, tags, writeConcern } = rule;
      if (!analysis.covers(match, scope)) continue;
      const isUnmet = isWanted(writeConcern) && writeConcern.regions > allowed.length;
      if (isUnmet && (match.pattern === scope.pattern || allowed.length < allowedRegions.of(match).length)) {
        yield { rule, scope, allowed };
      }
      // A rule without `tags` shadows all later ones.
      if (tags === undefined) break;
    }
  }
}
