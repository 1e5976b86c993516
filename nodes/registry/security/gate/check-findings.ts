/** Judges the scan results of an image's platforms by the rules and bans of its repository. */
import { formatGaps, SEVERITIES } from "../../../../shared/api/scans.ts";
import { pluralize } from "../../../../shared/format.ts";
import { isFutureDated } from "../../../../shared/future-dated.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import type { GateRules } from "../../../../shared/policy/gate-rules.ts";
import { formatBan } from "../../../../shared/policy/sections/bans.ts";
import { dayOf, exceptionsFor, type SecurityRule } from "../../../../shared/policy/sections/security.ts";
import { type FindingState, type ScanResult, severitiesFrom } from "../../../../shared/security/verdict.ts";
import {
  type Vulnerabilities,
  type Vulnerability,
  vulnerabilitiesIn,
} from "../../../cluster/scanning/packed-findings.ts";
import { type Violation, violation } from "./violation.ts";

const LISTED_IDS_MAX = 5;

export type Judge = GateRules & { readonly repo: RepositoryName; readonly nowMs: number };

/** One reason to block an image. `id` is absent if the result does not name the vulnerabilities. */
export type Objection = {
  readonly reason: "banned" | "vulnerable";
  readonly id?: string;
  readonly text: string;
  readonly graceEndsMs?: number | undefined;
};

export function objectionsTo(result: ScanResult, judge: Judge): readonly Objection[] {
  const rules = judge.rules.filter(
    ({ blockSeverity }) =>
      blockSeverity !== undefined && severitiesFrom(blockSeverity).some((one) => result.counts[one] > 0),
  );
  if (rules.length + judge.bans.vulnerability.size === 0) return [];
  const found = vulnerabilitiesIn(result);
  return [...banObjections(found, judge), ...rules.flatMap((rule) => ruleObjections(rule, found, result, judge))];
}

/** Returns one violation for objections that all block now, or that are all in their grace period. */
export function violationFor(objections: readonly Objection[]): Violation | undefined {
  const ranked = objections
    .toSorted((left, right) => (left.graceEndsMs ?? 0) - (right.graceEndsMs ?? 0))
    .toSorted((left, right) => Number(right.reason === "banned") - Number(left.reason === "banned"));
  const [first] = ranked;
  if (first === undefined) return undefined;
  const distinct = [...Map.groupBy(ranked, ({ id, text }) => id ?? text).values()].flatMap(([one]) => one ?? []);
  const named = distinct.slice(0, LISTED_IDS_MAX).map(({ text }) => text);
  if (distinct.length > named.length) named.push(`${distinct.length - named.length} more`);
  return {
    ...violation(first.reason, `the image has ${named.join(", ")}`),
    findings: distinct.flatMap(({ id }) => id ?? []),
    ...(first.graceEndsMs !== undefined && { graceEndsMs: first.graceEndsMs }),
  };
}

export function coverageViolation(rule: SecurityRule, { gaps }: ScanResult): Violation | undefined {
  if (gaps === undefined) {
    const why = "an older release has scanned the image, and did not check whether it is supported; a new scan is due";
    return rule.blocksUnsupported ? violation("unscanned", why) : undefined;
  }
  const blocking = gaps.filter(({ kind }) => (kind === "partial" ? rule.blocksPartlyRead : rule.blocksUnsupported));
  return blocking.length === 0
    ? undefined
    : violation("unsupported", `the scan is incomplete (${formatGaps(blocking)})`);
}

function banObjections({ listed, unlisted }: Vulnerabilities, { bans }: Judge): readonly Objection[] {
  const objections = listed.flatMap(({ id }): readonly Objection[] => {
    const ban = bans.vulnerability.get(id.toUpperCase());
    return ban === undefined ? [] : [{ reason: "banned", id, text: formatBan(ban) }];
  });
  const unnamed = SEVERITIES.reduce((sum, severity) => sum + unlisted[severity], 0);
  if (objections.length > 0 || unnamed === 0 || bans.vulnerability.size === 0) return objections;
  const text = `${pluralize(unnamed, "finding")} that its stored result does not name, so only a new scan can rule out a banned one`;
  return [{ reason: "banned", text }];
}

function ruleObjections(
  rule: SecurityRule,
  { listed, unlisted }: Vulnerabilities,
  { history = [] }: ScanResult,
  { repo, nowMs }: Judge,
): readonly Objection[] {
  const severities = rule.blockSeverity === undefined ? [] : severitiesFrom(rule.blockSeverity);
  const blocks = ({ id, severity, mayHaveFix }: Vulnerability): boolean =>
    severities.includes(severity) &&
    (mayHaveFix || !rule.isFixableOnly) &&
    exceptionsFor(rule, id, { repo, day: dayOf(nowMs) }).length === 0;
  const graceEnds = graceEndsOf(history.filter(blocks), rule.graceMs, nowMs);
  const objections = listed.filter(blocks).map(
    ({ id, severity }): Objection => ({
      reason: "vulnerable",
      id,
      text: `${id} (${severity})`,
      graceEndsMs: graceEnds.get(id),
    }),
  );
  const unnamed = severities.reduce((sum, severity) => sum + unlisted[severity], 0);
  const text = `${pluralize(unnamed, "finding")} that its stored result does not name`;
  return unnamed === 0 ? objections : [...objections, { reason: "vulnerable", text }];
}

/**
 * Returns the deadlines of the vulnerabilities that are in their grace period. It begins with the first of a
 * vulnerability's `blocking` states, unless another one was blocking the image then. A beginning in the future comes
 * from a wrong clock, and would outlast its correction, so it gives no grace.
 */
function graceEndsOf(blocking: readonly FindingState[], graceMs: number, nowMs: number): ReadonlyMap<string, number> {
  const periods = [...Map.groupBy(graceMs === 0 ? [] : blocking, ({ id }) => id)].map(([id, states]) => {
    const sinceMs = Math.min(...states.map((state) => state.sinceMs));
    const untilMs = Math.max(...states.map((state) => state.untilMs ?? Infinity));
    return { id, sinceMs, untilMs, endMs: sinceMs === 0 ? 0 : sinceMs + graceMs };
  });
  const wasBlockedAt = (atMs: number): boolean =>
    periods.some(({ endMs, untilMs }) => endMs <= atMs && atMs <= untilMs);
  return new Map(
    periods
      .filter(({ sinceMs, endMs }) => nowMs < endMs && !isFutureDated(sinceMs, nowMs) && !wasBlockedAt(sinceMs))
      .map(({ id, endMs }) => [id, endMs]),
  );
}
