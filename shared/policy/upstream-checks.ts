/** Errors and warnings of `policy plan` and `apply` for the `upstreams` section. */
import type { PolicyWarningJson, RemovedProtectionJson } from "../api/policies.ts";
import { formatDuration } from "../format.ts";
import { hostnameOf, isLoopbackHost } from "../host-port.ts";
import type { Problem } from "../yaml/problem.ts";
import { type Analysis, warningsOf } from "./analysis.ts";
import { FOLLOW_EXCESS, followCapacity } from "./follow-capacity.ts";
import type { Policy } from "./policy.ts";
import { formatRule, type Rule, ruleJson } from "./rule.ts";
import { isExpiring, isHub, type UpstreamRule } from "./sections/upstreams.ts";

const section = "upstreams";

export function* upstreamProblems({ upstreams }: Policy): Generator<Problem> {
  const firstDefault = upstreams.find(({ isDefault }) => isDefault);
  for (const [at, rule] of upstreams.entries()) {
    const other = upstreams.slice(0, at).find((earlier) => contains(earlier, rule) || contains(rule, earlier));
    if (other !== undefined) {
      const relation = other.prefix === rule.prefix ? "repeats" : "overlaps";
      const message = `${relation} the prefix ${other.prefix}: a repository can have only one upstream`;
      yield { path: [section, at, "prefix"], message };
    }
    if (rule.isDefault && rule !== firstDefault) {
      yield { path: [section, at, "default"], message: `is set for ${firstDefault?.prefix} too; only one can have it` };
    }
    if (rule.unusedForMs === 0) {
      yield { path: [section, at, "unusedFor"], message: "must be more than 0; leave it out to keep images" };
    }
    for (const [index, { everyMs }] of rule.follow.entries()) {
      if (everyMs < 1_000) yield { path: [section, at, "follow", index, "every"], message: "must be at least 1s" };
    }
  }
}

function contains(outer: UpstreamRule, inner: UpstreamRule): boolean {
  return `${inner.prefix}/`.startsWith(`${outer.prefix}/`);
}

export function upstreamWarnings(policy: Policy): PolicyWarningJson[] {
  return warningsOf(section, "rules that have no effect", (analysis) => findWarnings(analysis, policy));
}

function* findWarnings(analysis: Analysis, { upstreams, retention }: Policy): Generator<PolicyWarningJson> {
  const { excess } = followCapacity(upstreams);
  if (excess !== undefined) {
    const { upstream, rule } = excess;
    yield { section, message: `upstream ${upstream.prefix}: follow ${formatRule(ruleJson(rule))}: ${FOLLOW_EXCESS}` };
  }
  for (const { prefix, url, allow, follow } of upstreams) {
    if (url.startsWith("http:") && !isLoopbackHost(hostnameOf(new URL(url)))) {
      yield { section, message: `upstream ${prefix} is read without TLS, so its tags can be forged in transit` };
    }
    if (allow.pattern.startsWith(`${prefix}/`)) {
      yield { section, message: `upstream ${prefix}: allow is matched against names without the prefix` };
    }
    for (const { match } of follow) {
      const start = `upstream ${prefix}: follow ${match.pattern}`;
      if (match.pattern.startsWith(`${prefix}/`)) {
        yield { section, message: `${start} is matched against names without the prefix` };
      } else if (!analysis.mayOverlap(match, allow)) {
        yield { section, message: `${start} copies nothing, because it is outside allow` };
      }
    }
  }
  for (const rule of retention) {
    const upstream = upstreams.find((one) => isExpiring(one) && rule.match.pattern.startsWith(`${one.prefix}/`));
    if (upstream === undefined) continue;
    const message = `retention ${formatRule(ruleJson(rule))} does not apply below ${upstream.prefix}, where unusedFor decides`;
    yield { section: "retention", message };
  }
}

export function upstreamLosses(analysis: Analysis, before: Policy, after: Policy): Iterable<RemovedProtectionJson> {
  const successors = new Map(after.upstreams.map((rule) => [rule.prefix, rule]));
  return before.upstreams
    .values()
    .filter((old) => !isHub(old))
    .flatMap((old) =>
      lossesOf(analysis, old, successors.get(old.prefix), after)
        .filter((loss) => loss !== false)
        .map((loss) => ({ section, message: `upstream ${old.prefix}: ${loss}` })),
    );
}

function lossesOf(
  analysis: Analysis,
  old: UpstreamRule,
  next: UpstreamRule | undefined,
  { retention }: Policy,
): readonly (string | false)[] {
  const endsExpiry = isExpiring(old) && next?.unusedForMs === undefined;
  const takeovers = retention
    .filter(({ match }) => endsExpiry && analysis.mayOverlap(match, old.match))
    .map(
      (rule) => `retention ${formatRule(ruleJson(rule))} takes the place of unusedFor, and may delete images in use`,
    );
  if (next === undefined) {
    return ["its names can be pushed to, and what is cached is no longer refreshed", ...takeovers];
  }
  const { unusedForMs = Number.POSITIVE_INFINITY } = old;
  const pruned = new Set(old.follow.filter(({ prunes }) => prunes).map(formatGlobs));
  return [
    ...takeovers,
    next.url !== old.url && `its tags will follow ${next.url} instead of ${old.url}; what is cached stays`,
    next.allow.pattern !== old.allow.pattern &&
      !analysis.covers(old.allow, next.allow) &&
      `more than ${old.allow.pattern} can be fetched`,
    ...next.follow
      .filter((rule) => rule.prunes && !pruned.has(formatGlobs(rule)))
      .map((rule) => `${formatGlobs(rule)} is deleted here when the upstream deletes it`),
    isExpiring(next) &&
      next.unusedForMs < unusedForMs &&
      `images are deleted after ${formatDuration(next.unusedForMs)} without a pull`,
  ];
}

function formatGlobs({ match, tags }: Rule): string {
  return tags === undefined ? match.pattern : `${match.pattern}:${tags.pattern}`;
}
