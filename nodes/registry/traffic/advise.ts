/**
 * Finds regions whose mode does not fit their traffic. It suggests `auto` in both directions, because a rule usually
 * covers other repositories too, which `lazy` would slow down and `eager` would copy for nothing.
 */
import type { TrafficJson } from "../../../shared/api/traffic.ts";
import type { Region } from "../../../shared/cluster/identity.ts";
import { formatSize } from "../../../shared/format.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { bansRegion, possibleRules } from "../../../shared/policy/evaluate.ts";
import type { Policy } from "../../../shared/policy/policy.ts";
import { formatRule, ruleJson } from "../../../shared/policy/rule.ts";
import { DEFAULT_RULE, modeInRule, type ReplicationRule } from "../../../shared/policy/sections/replication.ts";
import { upstreamOf } from "../../../shared/policy/sections/upstreams.ts";
import { targetsByRules } from "../../protocol/image-targets.ts";
import type { Ring } from "../../protocol/placement.ts";
import { samplePushRegions } from "../../storage/images/served-manifests.ts";
import type { View } from "../../storage/rows/view.ts";
import type { TrafficSums, Usage } from "./traffic-sums.ts";

const ADVICE_MAX = 20;
/** Checking a finding costs a scan of the store. */
const CHECKED_MAX = 200;
/** From this many pulls or days on, a region "keeps" waiting. */
const WAITS_MIN = 3;
/** Before this age, a copy counts as unused only if another region has pulled from the repository. */
const UNUSED_DAYS_MIN = 2;

type Advice = TrafficJson["advice"][number];
type Context = { readonly policy: Policy; readonly ring: Ring; readonly view: View; readonly isAdmin: boolean };

type Finding = {
  readonly repo: RepositoryName;
  readonly region: Region;
  readonly kind: Advice["kind"];
  readonly bytes: number;
  /** The rules that give the region the unfitting mode. */
  readonly rules: readonly ReplicationRule[];
  /** The repository's regions with unused copies. They are checked together, as `minRegions` may need one of them. */
  readonly unused: readonly Region[];
};

export async function advise(context: Context, { byRepository }: TrafficSums): Promise<Advice[]> {
  const findings = [...byRepository].flatMap(([repo, regions]) => findingsOf(context.policy, repo, regions));
  const advice: Advice[] = [];
  for (const finding of findings.toSorted((left, right) => right.bytes - left.bytes).slice(0, CHECKED_MAX)) {
    const pushedIn = await samplePushRegions(context.view, finding.repo);
    const rules = finding.rules.filter((rule) => pushedIn.some((author) => wouldHelp(context, finding, rule, author)));
    if (rules.length > 0) advice.push(adviceOf({ ...finding, rules }, context));
    if (advice.length === ADVICE_MAX) break;
  }
  return advice;
}

function findingsOf(policy: Policy, repo: RepositoryName, regions: ReadonlyMap<Region, Usage>): readonly Finding[] {
  if (upstreamOf(policy.upstreams, repo) !== undefined) return [];
  const isPulled = regions.values().some(({ counts }) => counts.pulls > 0);
  const unused = [...regions].flatMap(([region, usage]) => (isUnused(usage, isPulled) ? [region] : []));
  return [...regions].flatMap(([region, usage]): readonly Finding[] => {
    const [kind, mode, bytes] = unused.includes(region)
      ? (["unused", "eager", usage.counts.inAdvanceBytes] as const)
      : (["waiting", "lazy", repeatedlyAwaitedBytes(usage)] as const);
    if (bytes === 0 || bansRegion(policy, repo, region)) return [];
    const rules = possibleRules(policy, repo).filter((rule) => modeInRule(rule, region) === mode);
    return rules.length === 0 ? [] : [{ repo, region, kind, bytes, rules, unused }];
  });
}

function isUnused({ counts, ageDays }: Usage, isPulledAnywhere: boolean): boolean {
  const isIdle = counts.pulls + counts.refusedPulls + counts.servedBytes === 0;
  return isIdle && counts.inAdvanceBytes > 0 && (isPulledAnywhere || ageDays >= UNUSED_DAYS_MIN);
}

function repeatedlyAwaitedBytes({ counts, waitingDays }: Usage): number {
  // Many clients that wait for one copy count once, and a copy for a scan does not count.
  const bytes = Math.min(counts.onDemandBytes, counts.servedBytes - counts.localBytes);
  return counts.pulls >= WAITS_MIN && (waitingDays >= WAITS_MIN || bytes > counts.servedBytes / 2) ? bytes : 0;
}

/** Whether changing the rule would save a copy, or a wait, for an image that is pushed in `author`. */
function wouldHelp({ policy, ring }: Context, finding: Finding, rule: ReplicationRule, author: Region): boolean {
  const { repo, region, kind, unused } = finding;
  const targetsWith = (regions: ReplicationRule["regions"]): readonly Region[] =>
    targetsByRules(policy, ring, { repo, authors: [{ region: author }] }, [{ ...rule, regions }]).regions;
  const before = targetsWith(rule.regions);
  if (kind === "waiting") return !before.includes(region);
  const after = targetsWith(new Map([...rule.regions, ...unused.map((name) => [name, "lazy"] as const)]));
  return !after.includes(region) && after.length < before.length;
}

/** Only administrators see a rule's globs, which can name repositories that the caller may not pull. */
function adviceOf({ repo, region, kind, bytes, rules }: Finding, { isAdmin }: Context): Advice {
  const finding =
    kind === "unused"
      ? `${region} copied ${formatSize(bytes)} of ${repo} in advance and pulled none of it`
      : `${region} keeps waiting for ${repo}: it copied ${formatSize(bytes)} on demand`;
  const nameOf = (rule: ReplicationRule): string => (isAdmin ? formatRule(ruleJson(rule)) : `rule ${rule.number}`);
  const places = rules.map((rule) =>
    rule === DEFAULT_RULE ? `a new replication rule for ${repo}` : `replication ${nameOf(rule)}`,
  );
  const rule = isAdmin ? rules.find((one) => one !== DEFAULT_RULE)?.match.pattern : undefined;
  const message = `${finding}. Set "${region}: auto" in ${places.join(" and ")}.`;
  return { repository: repo, region, kind, ...(rule === undefined ? {} : { rule }), suggestedMode: "auto", message };
}
