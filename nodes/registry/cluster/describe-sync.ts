import {
  SYNC_PROBLEMS_MAX,
  type SyncJson,
  type SyncProblem,
  type SyncReport,
  type SyncRule,
  type SyncRuleJson,
} from "../../../shared/api/sync.ts";
import { expectPolicyKnown, type PolicyView } from "../../../shared/policy/policy.ts";
import type { ClusterView } from "../../cluster/status/cluster-view.ts";
import type { SyncWork } from "../../cluster/sync/sync-work.ts";
import type { NodeReport } from "../../ports/peers.ts";

type Deps = {
  readonly clusterView: Pick<ClusterView, "reports" | "unidentifiedAddresses">;
  readonly policy: Pick<PolicyView, "current">;
  readonly sync: SyncWork;
  readonly self: { readonly node: string };
};

type NodeProgress = SyncReport & { readonly node: string };

/** Aggregates the members' progress on each `follow` and `exports` rule. */
export class DescribeSync {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** @throws {RegistryError} `UNAVAILABLE` without a readable policy. */
  async status(signal: AbortSignal): Promise<SyncJson> {
    const { clusterView, policy } = this.#deps;
    expectPolicyKnown(policy.current());
    const members = await clusterView.reports(signal, "brief");
    const unresponsive = members.flatMap(({ node, report }) => (report === undefined ? node : []));
    return {
      rules: this.rulesIn(members.flatMap(({ report }) => report ?? [])),
      unanswered: [...unresponsive, ...clusterView.unidentifiedAddresses()],
    };
  }

  /** Returns the state of each rule according to these reports. */
  rulesIn(reports: readonly NodeReport[]): SyncRuleJson[] {
    const progress = reports.flatMap(({ nodeInfo: { node }, sync = [] }) => sync.map((one) => ({ ...one, node })));
    return statusesOf(this.#deps.sync.rules(), progress);
  }

  /** Runs every rule on this node now, and returns the result. @throws as `status`. */
  async runNow(signal: AbortSignal): Promise<SyncJson> {
    const { policy, sync, self } = this.#deps;
    expectPolicyKnown(policy.current());
    const progress = (await sync.runNow(signal)).map((one) => ({ ...one, node: self.node }));
    return { rules: statusesOf(sync.rules(), progress), unanswered: [] };
  }
}

function statusesOf(rules: readonly SyncRule[], progress: readonly NodeProgress[]): SyncRuleJson[] {
  const byRule = Map.groupBy(progress, ({ rule }) => rule);
  return rules.map((rule) => statusOf(rule, byRule.get(rule.rule) ?? []));
}

function statusOf({ kind, rule, match, remote }: SyncRule, all: readonly NodeProgress[]): SyncRuleJson {
  // A member with an older policy may have a different rule at the same index.
  const reports = all.filter((one) => one.match === match && one.remote === remote);
  const sum = (field: "behind" | "copied" | "pruned"): number => reports.reduce((total, one) => total + one[field], 0);
  const checkTimes = reports.flatMap((one) => one.checkedAt ?? []);
  const checkedAt = checkTimes.length === reports.length ? checkTimes.toSorted()[0] : undefined;
  const [behindSince] = reports.flatMap((one) => one.behindSince ?? []).toSorted();
  const problems = reports
    .flatMap((one) => one.problems)
    .toSorted((left, right) => Date.parse(left.since) - Date.parse(right.since));
  const progress = {
    ...(checkedAt === undefined ? {} : { checkedAt }),
    behind: sum("behind"),
    ...(behindSince === undefined ? {} : { behindSince }),
    copied: sum("copied"),
    pruned: sum("pruned"),
    problems: problems.slice(0, SYNC_PROBLEMS_MAX),
  };
  const state = stateOf({ ...progress, problems });
  return { kind, rule, match, remote, state, nodes: reports.map(({ node }) => node), ...progress };
}

/** An image that the security gate blocks is not a failure: the policy intends that. */
export function isFailure({ kind }: SyncProblem): boolean {
  return kind !== "blocked";
}

export function stateOf(progress: Omit<SyncReport, keyof SyncRule>): SyncRuleJson["state"] {
  if (progress.problems.some(isFailure)) return "failing";
  if (progress.behind > 0 || progress.behindSince !== undefined) return "behind";
  return progress.checkedAt === undefined ? "unknown" : "current";
}
