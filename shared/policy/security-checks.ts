/** What `policy plan` and `apply` say about the `security` and `bans` sections. */
import type { KeyObject } from "node:crypto";
import type { PolicyWarningJson, RemovedProtectionJson } from "../api/policies.ts";
import { SEVERITIES } from "../api/scans.ts";
import { formatDuration } from "../format.ts";
import type { Glob } from "../glob/glob.ts";
import type { Signers, TrustedIdentity } from "../security/signers.ts";
import { NO_REPOSITORY } from "../security/workflow-owners.ts";
import { type Analysis, LOOKUP_STEPS, TEXT_STEPS, warningsOf } from "./analysis.ts";
import { trustedRootHash } from "./fingerprint.ts";
import type { Policy } from "./policy.ts";
import { formatRule, ruleJson } from "./rule.ts";
import { type Exception, formatDay, liftsBans, type SecurityRule } from "./sections/security.ts";

const section = "security";
const KEY_COMPARISON_STEPS = 100;

export function securityWarnings({ security }: Policy): readonly PolicyWarningJson[] {
  return warningsOf(section, "identities that name no owner", function* () {
    for (const rule of security.flat()) {
      for (const { identity, repository } of rule.signers?.identities ?? []) {
        if (repository !== NO_REPOSITORY) continue;
        const message = `${section} ${formatRule(ruleJson(rule))} accepts no signature of ${identity.pattern}, because that names no owner; write the owner without *, or add repository to that entry of signedBy`;
        yield { section, message };
      }
    }
  });
}

/** An exception that lets a banned vulnerability through. */
export type LiftedBan = { readonly id: string; readonly exception: Exception };

export function* liftedBans(analysis: Analysis, { bans }: Policy): Generator<LiftedBan> {
  for (const { entries, security } of bans) {
    const bySubject = Map.groupBy(entries, ({ subject }) => subject);
    for (const { id, exception, match, isEffective } of scopedExceptions(analysis, security)) {
      const overlapsBan = bySubject.get(id)?.some((ban) => analysis.mayOverlap(ban.match, match)) === true;
      if (overlapsBan && isEffective() && liftsBans(exception)) yield { id, exception };
    }
  }
}

/** Yields the exceptions that have a `match`. One is effective if its rule is the first for some of those repositories. */
function* scopedExceptions(analysis: Analysis, rules: readonly SecurityRule[]) {
  for (const [at, rule] of rules.entries()) {
    for (const [id, exceptions] of rule.exceptions) {
      analysis.spend(LOOKUP_STEPS * exceptions.length);
      for (const exception of exceptions) {
        const { match } = exception;
        if (match === undefined) continue;
        const isEffective = (): boolean =>
          analysis.mayOverlap(rule.match, match) &&
          !rules.slice(0, at).some((earlier) => [match, rule.match].some((one) => analysis.covers(earlier.match, one)));
        yield { rule, id, exception, match, isEffective };
      }
    }
  }
}

export function exceptionWarnings({ security }: Policy): readonly PolicyWarningJson[] {
  return warningsOf(section, "exceptions without effect", function* (analysis) {
    for (const { rule, id, match, isEffective } of scopedExceptions(analysis, security.flat())) {
      if (isEffective()) continue;
      const message = `${section} ${formatRule(ruleJson(rule))}: the exception for ${id} in ${match.pattern} has no effect, because that rule does not apply there; move it to the first rule that matches`;
      yield { section, message };
    }
  });
}

export function describeLiftedBan({ id, exception: { match, lastDay, reason } }: LiftedBan): string {
  const why = reason === undefined ? "" : `: ${reason}`;
  return `the ban of ${id} is lifted for ${match?.pattern} until ${formatDay(lastDay)}${why}`;
}

export function banWarnings(policy: Policy): readonly PolicyWarningJson[] {
  return warningsOf("bans", "exceptions that lift a ban", (analysis) =>
    liftedBans(analysis, policy).map((lifted) => ({ section: "bans", message: describeLiftedBan(lifted) })),
  );
}

export function* banLosses(analysis: Analysis, before: Policy, after: Policy): Generator<RemovedProtectionJson> {
  const kept = Map.groupBy(
    after.bans.flatMap(({ entries }) => entries),
    ({ subject }) => subject,
  );
  for (const old of before.bans.flatMap(({ entries }) => entries)) {
    const successors = kept.get(old.subject) ?? [];
    if (successors.some((next) => analysis.includes(next, old))) continue;
    const part = successors.some((next) => analysis.overlaps(next, old)) ? "a part of " : "";
    yield {
      section: "bans",
      message: `bans rule ${old.number}: ${old.subject} is no longer banned in ${part}${old.match.pattern}`,
    };
  }
}

/** Returns the protections that are lost when `next`, or no rule, applies instead of `old`. */
export function securityLosses(
  analysis: Analysis,
  old: SecurityRule,
  next?: SecurityRule,
): readonly (string | false)[] {
  if (!old.isEnforced) return [];
  if (next?.isEnforced === false) {
    return [securityLosses(analysis, old).some(Boolean) && "it only warns, so what it blocks can be pulled"];
  }
  const unblocked = blockedBy(old).slice(blockedBy(next).length);
  return [
    unblocked.length > 0 && `${unblocked.join(", ")} vulnerabilities no longer block`,
    ...(old.blockSeverity === undefined || next?.blockSeverity === undefined ? [] : leniencies(analysis, old, next)),
    // Of a rule that is removed, the lost severities say enough.
    (old.blocksUnscanned || (old.awaitsFirstScan && next?.blockSeverity !== undefined)) &&
      !(next?.blocksUnscanned === true || next?.awaitsFirstScan === true) &&
      "unscanned images can be pulled",
    old.blocksUnsupported && next?.blocksUnsupported !== true && "images of unsupported systems can be pulled",
    old.blocksPartlyRead && next?.blocksPartlyRead !== true && "partly scanned images can be pulled",
    ...signerLosses(analysis, old.signers, next?.signers),
  ];
}

/** Returns how `next` lets findings pass that `old` blocks at the same severity. */
function leniencies(analysis: Analysis, old: SecurityRule, next: SecurityRule): readonly (string | false)[] {
  const ignored = [...next.exceptions].flatMap(([id, exceptions]) =>
    exceptions.map(({ match, lastDay }) => {
      const earlier = old.exceptions.get(id) ?? [];
      analysis.spend(TEXT_STEPS * (1 + earlier.length));
      const asWide = earlier.filter(
        (one) => one.match === undefined || analysis.covers(one.match, match ?? next.match),
      );
      const where = match === undefined ? "" : ` in ${match.pattern}`;
      return (
        asWide.every((one) => one.lastDay < lastDay) &&
        `${id} is ignored${where}${asWide.length > 0 ? " for longer" : ""}`
      );
    }),
  );
  return [
    next.isFixableOnly && !old.isFixableOnly && "vulnerabilities without a fix no longer block",
    next.graceMs > old.graceMs && `a new finding blocks only after ${formatDuration(next.graceMs)}`,
    ...ignored,
  ];
}

function signerLosses(analysis: Analysis, old?: Signers, next?: Signers): readonly (string | false)[] {
  if (old === undefined) return [];
  if (next === undefined) return ["unsigned images can be pulled"];
  const isSameKey = (key: KeyObject, known: KeyObject | undefined): boolean => {
    analysis.spend(KEY_COMPARISON_STEPS);
    return known?.equals(key) === true;
  };
  // An entry is first compared with the one in its place, so that an unchanged list takes linear time.
  const addsKey = next.keys.some(
    (key, at) => !isSameKey(key, old.keys[at]) && !old.keys.some((known) => isSameKey(key, known)),
  );
  const formers = next.identities.flatMap((signer, at) => {
    const isIncluded = (known: TrustedIdentity): boolean =>
      includesIdentity(analysis, known.identity, signer.identity) && known.issuer === signer.issuer;
    const hasRepository = (known: TrustedIdentity): boolean =>
      includesIdentity(analysis, known.repository, signer.repository);
    if (old.identities.slice(at, at + 1).some((known) => isIncluded(known) && hasRepository(known))) return [];
    const former = old.identities.filter(isIncluded);
    return { isNew: former.length === 0, isWidened: former.length > 0 && !former.some(hasRepository) };
  });
  const roots = [old, next].flatMap(({ trustedRoot }) =>
    trustedRoot === undefined ? [] : trustedRootHash(trustedRoot),
  );
  return [
    addsKey && "another key is trusted",
    formers.some(({ isNew }) => isNew) && "another identity is trusted",
    formers.some(({ isWidened }) => isWidened) && "signatures from another repository are trusted",
    new Set(roots).size > 1 && "another trustedRoot vouches for its identities",
  ];
}

/** `undefined` matches everything. Two different globs are not compared. */
function includesIdentity(analysis: Analysis, outer: Glob | undefined, inner: Glob | undefined): boolean {
  analysis.spend(LOOKUP_STEPS + (inner?.pattern.length ?? 0) / 4);
  if (outer === undefined || inner === undefined) return outer === undefined;
  if (outer.pattern === inner.pattern) return true;
  if (/[*{]/.test(inner.pattern)) return false;
  analysis.spendOnMatch(outer, inner.pattern);
  return outer.matches(inner.pattern);
}

function blockedBy(rule: SecurityRule | undefined): readonly string[] {
  return rule?.blockSeverity === undefined ? [] : SEVERITIES.slice(0, SEVERITIES.indexOf(rule.blockSeverity) + 1);
}
