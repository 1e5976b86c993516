/**
 * Errors and warnings of `policy plan` and `apply` for the `exports` section.
 * The collision check compares globs only up to their first wildcard, so it can reject rules that never collide.
 */
import type { PolicyWarningJson, RemovedProtectionJson } from "../api/policies.ts";
import { mayOverlap } from "../glob/compare.ts";
import type { Glob } from "../glob/glob.ts";
import { hostnameOf, isLoopbackHost } from "../host-port.ts";
import type { Problem } from "../yaml/problem.ts";
import type { Policy } from "./policy.ts";
import { formatRule, ruleJson } from "./rule.ts";
import { type ExportRule, registryOf, renamingOf } from "./sections/exports.ts";

const section = "exports";

export function* exportProblems({ exports }: Policy): Generator<Problem> {
  for (const [at, rule] of exports.entries()) {
    // Older releases accepted colliding rules without `stripPrefix`, so those must stay valid.
    if (rule.stripPrefix === undefined) continue;
    const path = [section, at, "stripPrefix"];
    if (!rule.match.pattern.startsWith(`${rule.stripPrefix}/`)) {
      yield { path, message: `is not the start of every name: match must begin with ${rule.stripPrefix}/` };
      continue;
    }
    // A pair of rules is reported once.
    const other = exports.find((one, index) => (index < at || one.stripPrefix === undefined) && mayCollide(one, rule));
    if (other === undefined) continue;
    const message = `lets repositories of this rule and of ${formatRule(ruleJson(other))} overwrite each other at ${registryOf(rule.to)}; give the rules different paths in \`to\`, or narrow their match or tags`;
    yield { path, message };
  }
}

/** Returns `false` only if no tag at a target can come from two repositories. */
function mayCollide(one: ExportRule, other: ExportRule): boolean {
  if (registryOf(one.to) !== registryOf(other.to) || sameMapping(one, other) || sameMapping(other, one)) return false;
  if (one.tags !== undefined && other.tags !== undefined && !mayOverlap(one.tags, other.tags)) return false;
  return mayOverlap(namesAtTarget(one), namesAtTarget(other));
}

/** Whether `inner` renames a prefix just as `outer` does, so that equal names at the target have one source. */
function sameMapping(outer: ExportRule, inner: ExportRule): boolean {
  const [wide, narrow] = [renamingOf(outer), renamingOf(inner)];
  return narrow.added.startsWith(wide.added) && narrow.removed === wide.removed + narrow.added.slice(wide.added.length);
}

function namesAtTarget(rule: ExportRule): Glob {
  const { removed, added } = renamingOf(rule);
  return {
    pattern: added + rule.match.pattern.replace(/^(?:\.\/)+/, "").slice(removed.length),
    matches: (name) => name.startsWith(added) && rule.match.matches(removed + name.slice(added.length)),
  };
}

export function exportWarnings({ exports }: Policy): readonly PolicyWarningJson[] {
  return exports
    .filter(({ to }) => to.startsWith("http:") && !isLoopbackHost(hostnameOf(new URL(to))))
    .map((rule) => ({ section, message: `${nameOf(rule)} sends images and its credentials without TLS` }));
}

export function exportLosses(before: Policy, after: Policy): readonly RemovedProtectionJson[] {
  const scopeOf = ({ match, tags, to }: ExportRule): string => JSON.stringify([match.pattern, tags?.pattern, to]);
  const known = new Set(before.exports.filter(({ overridesNever }) => overridesNever).map(scopeOf));
  return after.exports
    .filter((rule) => rule.overridesNever && !known.has(scopeOf(rule)))
    .filter((rule) => before.neverRules.some(({ match }) => mayOverlap(match, rule.match)))
    .map((rule) => ({ section, message: `${nameOf(rule)}: layers under a never rule may go to ${rule.to}` }));
}

function nameOf(rule: ExportRule): string {
  return `${section} ${formatRule(ruleJson(rule))}`;
}
