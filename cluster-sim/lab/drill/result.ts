/** The result of a drill, as `--format json` prints it, and the texts that the terminal and the report share. */
import { formatDuration } from "../../../shared/format.ts";
import { formatRule } from "../../../shared/policy/rule.ts";
import type { FailureCause, RequestRecord } from "../request-log.ts";
import type { NamedNode } from "../topology.ts";
import type { ExercisedRule } from "./exercised-rules.ts";
import { type FailureCount, type Fault, hadNoPath, isSuccess, type RequestStats } from "./measures.ts";
import type { StepResult } from "./run-steps.ts";

export type LagSample = { readonly atMs: number; readonly region: string; readonly lagMs: number };
export type LostImage = {
  readonly image: string;
  readonly node: string;
  readonly acknowledgedMs: number;
  readonly error: string;
};

/** What the clients of one region saw through their address. A failure counts even if its node was down. */
export type ClientResult = {
  readonly from: string;
  readonly pushes: RequestStats;
  readonly pulls: RequestStats;
  readonly rtoMs: number | undefined;
  /** One for each of the drill's faults. */
  readonly faults: readonly { readonly command: string; readonly recoveryMs: number | undefined }[];
  readonly requests: readonly RequestRecord[];
};

/** A time to recover is infinite, which is `null` in JSON, if a node never recovered; absent if it was not measured. */
export type DrillResult = {
  readonly drill: string;
  readonly passed: boolean;
  readonly steps: readonly StepResult[];
  readonly startedAt: string;
  readonly nodes: readonly NamedNode[];
  readonly policy: string | undefined;
  /** The rules of the policy in force that select images, also those that applied to none. */
  readonly rules: readonly ExercisedRule[];
  readonly acknowledged: number;
  readonly lost: readonly LostImage[];
  readonly rpoMs: number;
  readonly rtoMs: number | undefined;
  readonly pushes: RequestStats;
  readonly pulls: RequestStats;
  readonly regions: readonly {
    readonly region: string;
    readonly pushes: RequestStats;
    readonly pulls: RequestStats;
    readonly lagMsMax: number | undefined;
  }[];
  readonly faults: readonly (Fault & { readonly recoveryMs: number | undefined })[];
  readonly lag: readonly LagSample[];
  /** Those that went straight to a node, which all figures above but those of images are about. */
  readonly requests: readonly RequestRecord[];
  /** For each region that an expectation names with `from`. */
  readonly clients: readonly ClientResult[];
  /** Every failed request, at the nodes and of clients, by its cause. */
  readonly failures: readonly FailureCount[];
};

export function durationText(ms: number | undefined): string {
  if (ms === undefined) return "-";
  return Number.isFinite(ms) ? formatDuration(ms) : "never";
}

/** Rounds down, so that 100% means no failure. */
export function successText({ total, failed }: RequestStats): string {
  return total === 0 ? "-" : `${Math.floor((1000 * (total - failed)) / total) / 10}%`;
}

export function hasExpectations({ steps }: DrillResult): boolean {
  return steps.some(({ kind }) => kind === "expect");
}

export function warningsOf(result: DrillResult): readonly string[] {
  const idle = result.rules.filter(({ images }) => images === 0).map(ruleName);
  const advice = "give `load` an `image` for each, with a * that becomes a number";
  return [
    ...(hasExpectations(result) ? [] : ["this drill has no expect step, so it has checked nothing"]),
    ...(idle.length === 0 ? [] : [`the drill has not exercised ${idle.join(", ")}; ${advice}`]),
  ];
}

export const RULE_COLUMNS = ["Rule", "Images"] as const;

export function ruleRows({ rules }: DrillResult): readonly (readonly string[])[] {
  return rules.map((one) => [ruleName(one), one.images === 0 ? "not exercised" : String(one.images)]);
}

function ruleName({ section, rule }: ExercisedRule): string {
  return `${section} ${formatRule(rule)}`;
}

export function headlines(result: DrillResult): readonly (readonly [label: string, value: string])[] {
  return [
    ["Images lost", `${result.lost.length} of ${result.acknowledged}`],
    ["RPO", durationText(result.acknowledged === 0 ? undefined : result.rpoMs)],
    ["RTO", durationText(result.rtoMs)],
    ["Failed pushes", `${result.pushes.failed} of ${result.pushes.total}`],
    ["Failed pulls", `${result.pulls.failed} of ${result.pulls.total}`],
    ...noPathHeadline("No path", result.requests),
  ];
}

export function clientHeadlines({ from, rtoMs, pushes, pulls, requests }: ClientResult): ReturnType<typeof headlines> {
  return [
    [`RTO from ${from}`, durationText(rtoMs)],
    [`Failed pushes from ${from}`, `${pushes.failed} of ${pushes.total}`],
    [`Failed pulls from ${from}`, `${pulls.failed} of ${pulls.total}`],
    ...noPathHeadline(`No path from ${from}`, requests),
  ];
}

function noPathHeadline(label: string, requests: readonly RequestRecord[]): ReturnType<typeof headlines> {
  const { length } = requests.filter(hadNoPath);
  return length === 0 ? [] : [[label, `${length} more failed`]];
}

export const FAILURE_COLUMNS = ["Failed", "Count", "Cause"] as const;

export function failureRows({ failures }: DrillResult): readonly (readonly string[])[] {
  return failures.map(({ kind, from, cause, count }) => [
    from === undefined ? kind : `${kind} from ${from}`,
    String(count),
    causeText(cause),
  ]);
}

const CAUSE_TEXTS: Readonly<Record<FailureCause, string>> = {
  "node-down": "the drill took the node down",
  "no-path": "no path to any holder",
  timeout: "no answer in time",
  connection: "connection refused or broken",
  other: "other",
};

export function causeText(cause: FailureCause = "other"): string {
  return CAUSE_TEXTS[cause] ?? cause.replace("http-", "HTTP status ");
}

export const CLIENT_COLUMNS = [
  "Clients in",
  "Pushes",
  "OK",
  "p50",
  "p99",
  "Pulls",
  "OK",
  "p50",
  "p99",
  "RTO",
  "Served by",
] as const;

export function clientRows({ clients }: DrillResult): readonly (readonly string[])[] {
  return clients.map(({ from, pushes, pulls, rtoMs, requests }) => {
    const served = Map.groupBy(requests.filter(isSuccess), ({ node }) => node);
    const servedBy = Array.from(served, ([node, some]) => `${node} (${some.length})`).join(", ");
    return [from, statsCells(pushes), statsCells(pulls), durationText(rtoMs), servedBy === "" ? "-" : servedBy].flat();
  });
}

export const REGION_COLUMNS = ["Region", "Pushes", "OK", "p50", "p99", "Pulls", "OK", "p50", "p99", "Max lag"] as const;

export function regionRows({ regions, acknowledged }: DrillResult): readonly (readonly string[])[] {
  return regions.map(({ region, pushes, pulls, lagMsMax }) =>
    [region, statsCells(pushes), statsCells(pulls), durationText(acknowledged === 0 ? undefined : lagMsMax)].flat(),
  );
}

function statsCells(stats: RequestStats): readonly string[] {
  return [String(stats.total), successText(stats), durationText(stats.p50Ms), durationText(stats.p99Ms)];
}
