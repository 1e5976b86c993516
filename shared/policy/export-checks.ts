/** What `policy plan` and `apply` point out in the `exports` section. */
import type { PolicyWarningJson, RemovedProtectionJson } from "../api/policies.ts";
import { mayOverlap } from "../glob/compare.ts";
import { hostnameOf, isLoopbackHost } from "../host-port.ts";
import type { Policy } from "./policy.ts";
import { formatRule, ruleJson } from "./rule.ts";
import type { ExportRule } from "./sections/exports.ts";

const section = "exports";

export function exportWarnings({ exports }: Policy): readonly PolicyWarningJson[] {
  return exports
    .filter(({ to }) => to.startsWith("http:") && !isLoopbackHost(hostnameOf(new URL(to))))
    .map((rule) => ({ section, message: `${nameOf(rule)} sends images and its login without TLS` }));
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
