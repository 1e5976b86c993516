/** Tells how many regions must agree to a new immutable tag. If that is a majority, a 201 is final. */
import type { ReleaseRuleJson } from "../api/policies.ts";
import type { NodeId, Region } from "../cluster/identity.ts";
import type { Glob } from "../glob/glob.ts";
import { AllowedRegions } from "./allowed-regions.ts";
import { type Analysis, analyze, type Findings } from "./analysis.ts";
import type { Policy } from "./policy.ts";
import { type Rule, ruleJson } from "./rule.ts";
import { canFail, DEFAULT_RULE, type ReplicationRule } from "./sections/replication.ts";

/** The tags to which both rules apply. `required` of the `allowed` regions must agree to each. */
export type ReleaseRule = {
  readonly immutable: Rule;
  readonly replication: ReplicationRule;
  /** Set for the part of those tags that a `never` rule bars from further regions. */
  readonly within?: Glob;
  readonly allowed: readonly Region[];
  readonly required: number;
};

/** A write concern that can fail raises the majority. One that degrades concerns only the layers. */
export function regionsToAgree({ writeConcern, prefersAvailability }: ReplicationRule, allowedCount: number): number {
  if (prefersAvailability) return 1;
  return Math.max(Math.floor(allowedCount / 2) + 1, canFail(writeConcern) ? writeConcern.regions : 1);
}

/**
 * Pairs each immutable rule with the replication rules that may apply to its tags. It compares globs, not existing
 * names, so complex globs may give a pair that no tag matches. `regions` are those that store blobs.
 */
export function releaseRules(policy: Policy, regions: readonly Region[]): Findings<ReleaseRule> {
  return analyze((analysis) => policy.immutable.values().flatMap(pairing(analysis, policy, regions)));
}

/**
 * Returns, for each immutable rule, the first result of `select` among its `releaseRules`. This is complete even if those
 * are too many to list. `select` must be cheap.
 */
export function firstReleaseRules<Selected>(
  policy: Policy,
  regions: readonly Region[],
  select: (rule: ReleaseRule) => Selected | undefined,
): Findings<Selected> {
  return analyze(function* (analysis) {
    const pairsOf = pairing(analysis, policy, regions);
    for (const immutable of policy.immutable) {
      const selected = pairsOf(immutable)
        .map(select)
        .find((one) => one !== undefined);
      if (selected !== undefined) yield selected;
    }
  });
}

function pairing(
  analysis: Analysis,
  policy: Policy,
  regions: readonly Region[],
): (immutable: Rule) => Generator<ReleaseRule> {
  const candidates = [...policy.replication, DEFAULT_RULE];
  const allowedRegions = new AllowedRegions(analysis, policy, regions);
  const barred = [...new Map(policy.neverRules.map(({ match }) => [match.pattern, match])).values()];
  const overlapping = new Map<string, readonly ReplicationRule[]>();

  /** Pairs with the overlapping replication rules, up to the first that includes all these tags. */
  function* pairsIn(immutable: Rule, match: Glob): Generator<ReleaseRule> {
    const scope = { ...immutable, match };
    const rules = overlapping.getOrInsertComputed(match.pattern, () =>
      candidates.filter((rule) => analysis.mayOverlap(rule.match, match)),
    );
    for (const replication of rules) {
      if (analysis.overlaps(replication, scope)) {
        const allowed = allowedRegions.of(immutable.match, replication.match, match);
        yield { immutable, replication, allowed, required: regionsToAgree(replication, allowed.length) };
      }
      if (analysis.includes(replication, scope)) return;
    }
  }

  return function* (immutable) {
    yield* pairsIn(immutable, immutable.match);
    const { length } = allowedRegions.of(immutable.match);
    // A `never` applies wherever its rule stands, even behind the rule that wins.
    for (const within of barred) {
      if (!analysis.mayOverlap(within, immutable.match)) continue;
      if (allowedRegions.of(immutable.match, within).length === length) continue;
      for (const pair of pairsIn(immutable, within)) {
        const isNarrower = pair.allowed.length < allowedRegions.of(immutable.match, pair.replication.match).length;
        if (isNarrower) yield { ...pair, within };
      }
    }
  };
}

export function releaseRuleJson(
  { immutable, replication, within, allowed, required }: ReleaseRule,
  members: ReadonlyMap<Region, readonly NodeId[]>,
): ReleaseRuleJson {
  return {
    immutable: ruleJson(immutable),
    ...(replication === DEFAULT_RULE ? {} : { replication: ruleJson(replication) }),
    ...(within === undefined ? {} : { within: within.pattern }),
    required,
    allowed: allowed.length,
    nodes: allowed.reduce((sum, region) => sum + (members.get(region)?.length ?? 0), 0),
    isSetLast: !replication.prefersAvailability,
    isFinal: !replication.prefersAvailability,
    ...(replication.writeConcern.onTimeout === "degrade" && { mayDegrade: true }),
  };
}
