/** Says, for `policy plan`, when a region with `platforms` has to keep whole images all the same. */
import type { WholeImagesJson } from "../api/policies.ts";
import type { Region } from "../cluster/identity.ts";
import { AllowedRegions } from "./allowed-regions.ts";
import { analyze, type Findings } from "./analysis.ts";
import type { Policy } from "./policy.ts";
import { ruleJson } from "./rule.ts";
import { platformsInRule } from "./sections/replication.ts";

/** `regions` are those that store blobs, and `live` those of them that have a live node. */
export function wholeImages(
  policy: Policy,
  regions: readonly Region[],
  live: readonly Region[],
): Findings<WholeImagesJson> {
  const liveRegions = new Set(live);
  return analyze(function* (analysis) {
    const allowedRegions = new AllowedRegions(analysis, policy, regions);
    for (const rule of policy.replication.filter(({ platforms }) => platforms !== undefined)) {
      const isLimited = (region: Region): boolean => platformsInRule(rule, region) !== undefined;
      const allowed = allowedRegions.of(rule.match);
      const limited = allowed.filter(isLimited);
      if (limited.length === 0) continue;
      const others = allowed.filter((region) => !isLimited(region) && liveRegions.has(region));
      yield { rule: ruleJson(rule), limited, others, required: Math.max(rule.minRegions, rule.writeConcern.regions) };
    }
  });
}
