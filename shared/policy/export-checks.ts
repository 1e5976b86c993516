/**
 * Errors and warnings of `policy plan` and `apply` for the `exports` section.
 * The collision check compares globs only up to their first wildcard, so it can reject rules that never collide.
 */
import type { PolicyWarningJson, RemovedProtectionJson } from "../api/policies.ts";
import { GlobComparer } from "../glob/compare.ts";
import type { Glob } from "../glob/glob.ts";
import { hostnameOf, isLoopbackHost } from "../host-port.ts";
import type { Problem } from "../yaml/problem.ts";
import type { Analysis } from "./analysis.ts";
import type { Policy } from "./policy.ts";
import { formatRule, ruleJson } from "./rule.ts";
import { type ExportRule, registryOf, renamingOf } from "./sections/exports.ts";

const section = "exports";

/** What a rule writes at its target. */
type Target = ReturnType<typeof renamingOf> & {
  readonly rule: ExportRule;
  readonly registry: string;
  readonly names: Glob;
};

/**
 * This decides whether a policy is valid, so it cannot give up at a budget. It can take seconds, and yields `undefined`
 * before each rule, for the caller to pause.
 */
export function* exportProblems({ exports }: Policy): Generator<Problem | undefined> {
  const globs = new GlobComparer();
  const targets = exports.map(targetOf);
  for (const [at, target] of targets.entries()) {
    const { rule } = target;
    // Older releases accepted colliding rules without `stripPrefix`, so those must stay valid.
    if (rule.stripPrefix === undefined) continue;
    yield undefined;
    const path = [section, at, "stripPrefix"];
    if (!rule.match.pattern.startsWith(`${rule.stripPrefix}/`)) {
      yield { path, message: `is not the start of every name: match must begin with ${rule.stripPrefix}/` };
      continue;
    }
    // A pair of rules is reported once.
    const other = targets.find(
      (one, index) => (index < at || one.rule.stripPrefix === undefined) && mayCollide(globs, one, target),
    );
    if (other === undefined) continue;
    const message = `lets repositories of this rule and of ${formatRule(ruleJson(other.rule))} overwrite each other at ${target.registry}; give the rules different paths in \`to\`, or narrow their match or tags`;
    yield { path, message };
  }
}

/** Returns `false` only if no tag at a target can come from two repositories. */
function mayCollide(globs: GlobComparer, one: Target, other: Target): boolean {
  if (one.registry !== other.registry || sameMapping(one, other) || sameMapping(other, one)) return false;
  const [tags, otherTags] = [one.rule.tags, other.rule.tags];
  if (tags !== undefined && otherTags !== undefined && !globs.mayOverlap(tags, otherTags)) return false;
  return globs.mayOverlap(one.names, other.names);
}

/** Whether `narrow` renames a prefix just as `wide` does, so that equal names at the target have one source. */
function sameMapping(wide: Target, narrow: Target): boolean {
  return narrow.added.startsWith(wide.added) && narrow.removed === wide.removed + narrow.added.slice(wide.added.length);
}

function targetOf(rule: ExportRule): Target {
  const { removed, added } = renamingOf(rule);
  const names: Glob = {
    pattern: added + rule.match.pattern.replace(/^(?:\.\/)+/, "").slice(removed.length),
    matches: (name) => name.startsWith(added) && rule.match.matches(removed + name.slice(added.length)),
  };
  return { rule, registry: registryOf(rule.to), removed, added, names };
}

export function exportWarnings({ exports }: Policy): readonly PolicyWarningJson[] {
  return exports
    .filter(({ to }) => to.startsWith("http:") && !isLoopbackHost(hostnameOf(new URL(to))))
    .map((rule) => ({ section, message: `${nameOf(rule)} sends images and its credentials without TLS` }));
}

export function exportLosses(analysis: Analysis, before: Policy, after: Policy): Iterable<RemovedProtectionJson> {
  const scopeOf = ({ match, tags, to }: ExportRule): string => JSON.stringify([match.pattern, tags?.pattern, to]);
  const known = new Set(before.exports.filter(({ overridesNever }) => overridesNever).map(scopeOf));
  return after.exports
    .values()
    .filter((rule) => rule.overridesNever && !known.has(scopeOf(rule)))
    .filter((rule) => before.neverRules.some(({ match }) => analysis.mayOverlap(match, rule.match)))
    .map((rule) => ({ section, message: `${nameOf(rule)}: layers under a never rule may go to ${rule.to}` }));
}

function nameOf(rule: ExportRule): string {
  return `${section} ${formatRule(ruleJson(rule))}`;
}
