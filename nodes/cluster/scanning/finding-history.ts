/**
 * Records in a scan result when each vulnerability appeared, changed its severity or got a fix. A grace period counts
 * from there. The record is independent of the policy, and travels with the result, so every node and every copy of the
 * image gets the same deadline under any rule.
 *
 * A vulnerability is either absent from the history, and has then been as it is since the first scan, or is listed with
 * all its states. So whatever drops an entry, such as a scan by an older release, can only end a grace period early.
 * States that have ended are kept, or a finding that one database withdraws and the next restores would count as new.
 */
import { isDeepStrictEqual } from "node:util";
import { SEVERITIES } from "../../../shared/api/scans.ts";
import { GRACE_MS_MAX } from "../../../shared/policy/sections/security.ts";
import type { FindingState, ScanResult } from "../../../shared/security/verdict.ts";
import { type Vulnerability, vulnerabilitiesIn } from "./packed-findings.ts";

/** About 40 KiB, beside the packed findings in a document of 256 KiB. */
const STATES_MAX = 400;

type Scan = Pick<ScanResult, "findings" | "ids" | "counts" | "atMs" | "history" | "isSparse">;

/** Returns the history of `scan`, which replaces `last`. */
export function historyAfter(last: Scan | undefined, scan: Scan): FindingState[] {
  // The layers that complete a sparse image have never passed a scan.
  if (last === undefined || (last.isSparse === true && scan.isSparse !== true)) return [];
  const { unlisted } = vulnerabilitiesIn(last);
  // A vulnerability that the last result may have had without naming it is not new.
  const found = vulnerabilitiesIn(scan).listed.map((one) => ({
    ...one,
    sinceMs: unlisted[one.severity] > 0 ? 0 : scan.atMs,
  }));
  return historyOf(scan, [...statesOf(last), ...found]);
}

/** Two scanners can find a vulnerability independently, as in a partition. The first of them counts. */
export function withEarliestHistory<Result extends Scan>(result: Result, all: readonly (Scan | undefined)[]): Result {
  const others = all.filter(
    (other): other is Scan =>
      other !== undefined && other.isSparse !== true && !isDeepStrictEqual(other.history ?? [], result.history ?? []),
  );
  if (others.length === 0) return result;
  return { ...result, history: historyOf(result, [result, ...others].flatMap(statesOf)) };
}

function statesOf(scan: Scan): readonly FindingState[] {
  const { history = [] } = scan;
  const recorded = new Set(history.map(({ id }) => id));
  const unchanged = vulnerabilitiesIn(scan).listed.filter(({ id }) => !recorded.has(id));
  return [...history, ...unchanged.map((one) => ({ ...one, sinceMs: 0 }))];
}

/** Ends the `known` states that `scan` does not have, and leaves out the vulnerabilities that need no entry. */
function historyOf(scan: Scan, known: readonly FindingState[]): FindingState[] {
  const present = new Set(vulnerabilitiesIn(scan).listed.map(keyOf));
  const states = earliest(known).map(
    ({ untilMs = scan.atMs, ...state }): FindingState => (present.has(keyOf(state)) ? state : { ...state, untilMs }),
  );
  const isSettled = ({ sinceMs, untilMs }: FindingState): boolean =>
    untilMs === undefined && (sinceMs === 0 || sinceMs < scan.atMs - GRACE_MS_MAX);
  return withinLimit([...Map.groupBy(states, ({ id }) => id).values()].filter((ofId) => !ofId.every(isSettled)));
}

/** Keeps the first entry of each state, with the earliest beginning of any. */
function earliest(states: readonly FindingState[]): readonly FindingState[] {
  const byKey = new Map<string, FindingState>();
  for (const state of states) {
    const first = byKey.get(keyOf(state)) ?? state;
    byKey.set(keyOf(state), { ...first, sinceMs: Math.min(first.sinceMs, state.sinceMs) });
  }
  return [...byKey.values()];
}

/** Keeps the most severe vulnerabilities, and of those the ones that have changed last. */
function withinLimit(vulnerabilities: readonly (readonly FindingState[])[]): FindingState[] {
  const ranked = vulnerabilities
    .map((states) => ({
      states,
      rank: Math.min(...states.map(({ severity }) => SEVERITIES.indexOf(severity))),
      changedMs: Math.max(...states.map(({ sinceMs, untilMs = sinceMs }) => untilMs)),
    }))
    .toSorted((left, right) => (left.rank === right.rank ? right.changedMs - left.changedMs : left.rank - right.rank));
  const kept: FindingState[] = [];
  for (const { states } of ranked) if (kept.length + states.length <= STATES_MAX) kept.push(...states);
  return kept;
}

function keyOf({ id, severity, mayHaveFix }: Vulnerability): string {
  return `${id} ${severity} ${mayHaveFix}`;
}
