/** Finds the security rules and bans that lose their last scanner. It compares globs, not existing names. */
import type { Region } from "../cluster/identity.ts";
import { AllowedRegions } from "./allowed-regions.ts";
import { analyze, type Findings } from "./analysis.ts";
import type { Policy } from "./policy.ts";
import { formatRule, ruleJson } from "./rule.ts";
import type { SecurityRule } from "./sections/security.ts";

/** Returns their names. `before` and `after` are the regions with a scanner. One that a `never` rule bars from an image cannot scan it. */
export function gatesLosingScanner(
  policy: Policy,
  before: readonly Region[],
  after: readonly Region[],
): Findings<string> {
  return analyze(function* (analysis) {
    const allowedBefore = new AllowedRegions(analysis, policy, before);
    const allowedAfter = new AllowedRegions(analysis, policy, after);
    const bans = policy.bans.flatMap(({ entries }) => entries).filter(({ kind }) => kind === "vulnerability");
    for (const rule of [...policy.security.flat().filter(needsScanner), ...bans]) {
      const isLost = [rule, ...policy.neverRules].some(
        ({ match }) =>
          allowedAfter.of(rule.match, match).length === 0 &&
          allowedBefore.of(rule.match, match).length > 0 &&
          analysis.mayOverlap(rule.match, match),
      );
      if (isLost) yield "subject" in rule ? `the ban of ${rule.subject}` : `security ${formatRule(ruleJson(rule))}`;
    }
  });
}

/** Without a scanner, such a rule either refuses every new image or, under `unscanned: allow`, none. */
function needsScanner({ isEnforced, blockSeverity, blocksUnscanned, blocksUnsupported }: SecurityRule): boolean {
  return isEnforced && (blockSeverity !== undefined || blocksUnscanned || blocksUnsupported);
}
