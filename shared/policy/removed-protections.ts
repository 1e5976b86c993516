/**
 * Lists the protections that a policy change removes: by removing, narrowing or weakening a rule, or by putting a
 * weaker one before it. It covers all possible names, not only today's. Where globs cannot be compared, the protection
 * is listed.
 */

import type { RemovedProtectionJson } from "../api/policies.ts";
import { SEVERITIES } from "../api/scans.ts";
import { formatDuration, formatSize } from "../format.ts";
import type { Glob } from "../glob/glob.ts";
import { formatPlatform } from "../oci/descriptor.ts";
import { normalized, splitPlatform } from "../oci/platform-match.ts";
import type { Signers, TrustedIdentity } from "../security/signers.ts";
import { exportLosses } from "./export-checks.ts";
import { limitLosses } from "./limit-checks.ts";
import { networkLosses } from "./network-checks.ts";
import type { Policy } from "./policy.ts";
import { namedRegions } from "./region-checks.ts";
import { formatRule, type Rule, ruleJson } from "./rule.ts";
import { includes, includesTags, overlaps } from "./rule-scope.ts";
import type { BandwidthRule } from "./sections/bandwidth.ts";
import type { QuotaRule } from "./sections/quotas.ts";
import {
  canFail,
  DEFAULT_RULE,
  modeInRule,
  OTHER_REGIONS,
  platformsInRule,
  type ReplicationRule,
} from "./sections/replication.ts";
import type { RetentionRule } from "./sections/retention.ts";
import type { SecurityRule } from "./sections/security.ts";
import { upstreamLosses } from "./upstream-checks.ts";

/** The protections lost when `next`, or no rule, applies instead of `old`. `isWider`: no old rule includes `next`. */
type Losses<Kind> = (old: Kind, next: Kind | undefined, isWider: boolean) => readonly (string | false)[];

/** Comparison is quadratic in the total length of a section's globs. This limit allows about 200 rules. */
const COMPARISON_STEPS_MAX = 100_000_000;
const RULE_BASE_COST = 8;

export function removedProtections(before: Policy, after: Policy, regions: readonly string[]): RemovedProtectionJson[] {
  if (before.isUnknown) return [{ section: "policy", message: "any rule of the policy that this node cannot read" }];
  const neverRulesFor = ({ neverRules }: Policy, region: string): readonly Rule[] =>
    neverRules.filter((rule) => modeInRule(rule, region) === "never");
  const compare = boundedComparison();
  const named = new Set([...regions, ...namedRegions(before), ...namedRegions(after)]);
  named.delete(OTHER_REGIONS);
  const removed = [
    ...[...named, OTHER_REGIONS].flatMap((region) =>
      compare("replication", neverRulesFor(before, region), neverRulesFor(after, region), (_, next) => [
        next === undefined && `its layers may go to ${region === OTHER_REGIONS ? "regions that join later" : region}`,
      ]),
    ),
    ...compare(
      "replication",
      [...before.replication, DEFAULT_RULE],
      [...after.replication, DEFAULT_RULE],
      replicationLosses(regions, after.immutable),
    ),
    ...before.bandwidth.flatMap((rule, index) =>
      bandwidthLosses(rule, before.bandwidth.slice(0, index), after.bandwidth),
    ),
    ...limitLosses(before, after),
    ...compare("immutable", before.immutable, after.immutable, (_, next) => [
      next === undefined && "its tags can be moved and deleted",
    ]),
    ...(after.unexpirable.length === after.immutable.length
      ? []
      : compare("immutable", before.unexpirable, after.unexpirable, (_, next) => [
          next === undefined && "retention may delete its tags",
        ])),
    ...compare("retention", before.retention, after.retention, retentionLosses),
    ...compare("quotas", before.quotas, after.quotas, quotaLosses),
    ...before.security.flatMap((rules) => compare("security", rules, after.security.flat(), securityLosses)),
    ...networkLosses(before, after),
    ...upstreamLosses(before, after),
    ...exportLosses(before, after),
  ];
  // Conflicting versions have most of their rules in common.
  return [...new Map(removed.map((one) => [one.message, one])).values()];
}

/** Returns `compareRules` with a step limit shared by all calls, so that no policy can block the event loop. */
function boundedComparison(): typeof compareRules {
  let stepsLeft = COMPARISON_STEPS_MAX;
  return (section, before, after, lossesOf) => {
    const isKept = before.every(
      (old, index) => hasSameGlobs(old, after[index]) && !lossesOf(old, after[index], false).some(Boolean),
    );
    if (isKept) return [];
    const steps = [...before, ...after].reduce((sum, rule) => sum + costOf(rule), 0) ** 2;
    if (steps > stepsLeft) {
      return [{ section, message: `${section} has too many rules to compare: any of its protections may be gone` }];
    }
    stepsLeft -= steps;
    return compareRules(section, before, after, lossesOf);
  };
}

function hasSameGlobs({ match, tags }: Rule, other: Rule | undefined): boolean {
  return match.pattern === other?.match.pattern && tags?.pattern === other.tags?.pattern;
}

function costOf({ match, tags }: Rule): number {
  return RULE_BASE_COST + match.pattern.length + (tags?.pattern.length ?? 0);
}

function compareRules<Kind extends Rule>(
  section: string,
  before: readonly Kind[],
  after: readonly Kind[],
  lossesOf: Losses<Kind>,
): readonly RemovedProtectionJson[] {
  // For each new rule, the index of the first old rule that covers it. Later old rules never applied to its images.
  const firstCovering = new Map(after.map((next) => [next, before.findIndex((old) => includes(old, next))]));
  return before.flatMap((old, index) => {
    if (before.slice(0, index).some((earlier) => includes(earlier, old))) return [];
    const last = after.findIndex((next) => includes(next, old));
    const partial = (last < 0 ? after : after.slice(0, last)).filter((next) => {
      const coveringIndex = firstCovering.get(next) ?? -1;
      return (coveringIndex < 0 || coveringIndex >= index) && overlaps(old, next);
    });
    const successors = [...partial, after[last]];
    const losses = successors
      .flatMap((next) => [...new Set(lossesOf(old, next, next !== undefined && firstCovering.get(next) === -1))])
      .filter((loss) => loss !== false);
    const subject = `${section} ${old.number === DEFAULT_RULE.number ? "default" : formatRule(ruleJson(old))}`;
    return Array.from(Map.groupBy(losses, String), ([loss, { length }]) => ({
      section,
      message: `${subject}${length < successors.length ? ", in part" : ""}: ${loss}`,
    }));
  });
}

function replicationLosses(regions: readonly string[], immutable: readonly Rule[]): Losses<ReplicationRule> {
  return (old, next = DEFAULT_RULE) => [
    ...regions.map(
      (region) =>
        modeInRule(old, region) === "eager" && modeInRule(next, region) !== "eager" && `${region} is no longer eager`,
    ),
    ...regions.map((region) => platformLoss(old, next, region)),
    next.minRegions < old.minRegions && `minRegions falls below ${old.minRegions}`,
    next.copies < old.copies && `copies falls below ${old.copies}`,
    losesAddedCopies(old, next, regions) && "other nodes no longer make up for missing regions",
    next.writeConcern.regions < old.writeConcern.regions &&
      `a push no longer waits for ${old.writeConcern.regions} regions`,
    canFail(old.writeConcern) &&
      next.writeConcern.onTimeout === "degrade" &&
      "a push succeeds when its write concern times out",
    !old.prefersAvailability &&
      next.prefersAvailability &&
      immutable.some((rule) => overlaps(rule, old) && overlaps(rule, next)) &&
      "an immutable tag no longer needs a majority",
  ];
}

/** An eager region that loses a platform can no longer serve it while the others are down. */
function platformLoss(old: ReplicationRule, next: ReplicationRule, region: string): string | false {
  const [before, after] = [platformsInRule(old, region), platformsInRule(next, region)];
  if (after === undefined || [old, next].some((rule) => modeInRule(rule, region) !== "eager")) return false;
  if (before === undefined) return `${region} no longer copies platforms other than ${after.join(", ")}`;
  const nameOf = (platform: string): string => formatPlatform(normalized(splitPlatform(platform)));
  const lost = before.filter((platform) => !after.map(nameOf).includes(nameOf(platform)));
  return lost.length > 0 && `${region} no longer copies ${lost.join(", ")}`;
}

function losesAddedCopies(old: ReplicationRule, next: ReplicationRule, regions: readonly string[]): boolean {
  const allowedBy = (rule: ReplicationRule): number =>
    regions.filter((region) => modeInRule(rule, region) !== "never").length;
  return (
    !old.isCopiesSet && next.isCopiesSet && Math.max(allowedBy(old), next.copies * allowedBy(next)) < old.minRegions
  );
}

function bandwidthLosses(
  old: BandwidthRule,
  earlier: readonly BandwidthRule[],
  after: readonly BandwidthRule[],
): readonly RemovedProtectionJson[] {
  if (earlier.some((rule) => includesLink(rule, old))) return [];
  const last = after.findIndex((next) => includesLink(next, old));
  const isRaised = after
    .slice(0, last + 1)
    .some(
      (next) =>
        next.bytesPerSecond > old.bytesPerSecond &&
        (["from", "to"] as const).every(
          (end) => old[end] === OTHER_REGIONS || [OTHER_REGIONS, old[end]].includes(next[end]),
        ) &&
        !earlier.some((rule) => includesLink(rule, next)),
    );
  const message = `bandwidth rule ${earlier.length + 1} (${old.from} to ${old.to}): transfers may exceed ${formatSize(old.bytesPerSecond)}/s`;
  return last < 0 || isRaised ? [{ section: "bandwidth", message }] : [];
}

function includesLink({ from, to, window }: BandwidthRule, inner: BandwidthRule): boolean {
  const hasHours = window === undefined || (window.start === inner.window?.start && window.end === inner.window.end);
  return hasHours && (from === OTHER_REGIONS || from === inner.from) && (to === OTHER_REGIONS || to === inner.to);
}

const retentionLosses: Losses<RetentionRule> = (...change) =>
  [tagLosses, untaggedLosses, pullLosses].flatMap((lossesOf) => lossesOf(...change));

const tagLosses: Losses<RetentionRule> = ({ keep: old, tags: counted }, next, isWider) => {
  if (next?.keep === undefined) return [];
  if (old === undefined) return ["its tags are no longer all kept"];
  const { images = 0, last, forMs = 0, tags } = next.keep;
  // Compare patterns as strings, because these lists are unbounded.
  const kept = new Set(tags.map(({ pattern }) => pattern));
  return [
    isWider && "tags that it left out can be deleted",
    old.last > 0 && !includesTags(counted, next.tags) && "keepLast counts other tags too",
    (old.images ?? 0) > 0 && !includesTags(counted, next.tags) && "keepImages counts the images of other tags too",
    // Keeping the newest N images also keeps the newest N tags.
    Math.max(last, images) < old.last && `keepLast falls below ${old.last}`,
    images < (old.images ?? 0) && `keepImages falls below ${old.images}`,
    old.forMs !== undefined && forMs < old.forMs && `keepFor falls below ${formatDuration(old.forMs)}`,
    ...old.tags.map(({ pattern }) => !kept.has(pattern) && `keepTags no longer lists ${pattern}`),
  ];
};

const pullLosses: Losses<RetentionRule> = ({ pulledForMs = 0 }, next) => [
  (next?.keep ?? next?.untaggedMs) !== undefined &&
    (next?.pulledForMs ?? 0) < pulledForMs &&
    `keepPulledFor falls below ${formatDuration(pulledForMs)}`,
];

const untaggedLosses: Losses<RetentionRule> = ({ untaggedMs = Number.POSITIVE_INFINITY }, next, isWider) => [
  next?.untaggedMs !== undefined && isWider && "untagged manifests that it left out can be deleted",
  next?.untaggedMs !== undefined && next.untaggedMs < untaggedMs && "untagged manifests are deleted sooner",
];

/** A narrower rule gives its repositories a separate quota, which raises the total. */
const quotaLosses: Losses<QuotaRule> = (old, next) => [
  (next === undefined || next.limitBytes > old.limitBytes || !includes(next, old)) &&
    `it may hold more than ${formatSize(old.limitBytes)}`,
];

const securityLosses: Losses<SecurityRule> = (old, next) => {
  if (!old.isEnforced) return [];
  if (next?.isEnforced === false) {
    return [securityLosses(old, undefined, false).some(Boolean) && "it only warns, so what it blocks can be pulled"];
  }
  const ignoredUntil = new Map(
    old.exceptions.toSorted((left, right) => left.lastDay - right.lastDay).map(({ id, lastDay }) => [id, lastDay]),
  );
  const exceptions = old.blockSeverity === undefined ? [] : (next?.exceptions ?? []);
  const unblocked = blockedBy(old).slice(blockedBy(next).length);
  return [
    unblocked.length > 0 && `${unblocked.join(", ")} vulnerabilities no longer block`,
    old.blocksUnscanned && next?.blocksUnscanned !== true && "unscanned images can be pulled",
    old.blocksUnsupported && next?.blocksUnsupported !== true && "images of unsupported systems can be pulled",
    old.blocksPartlyRead && next?.blocksPartlyRead !== true && "partly scanned images can be pulled",
    ...exceptions.map(
      ({ id, lastDay }) =>
        lastDay > (ignoredUntil.get(id) ?? 0) && `${id} is ignored${ignoredUntil.has(id) ? " for longer" : ""}`,
    ),
    ...signerLosses(old.signers, next?.signers),
  ];
};

function signerLosses(old: Signers | undefined, next: Signers | undefined): readonly (string | false)[] {
  if (old === undefined) return [];
  if (next === undefined) return ["unsigned images can be pulled"];
  const formerOf = ({ issuer, identity }: TrustedIdentity): readonly TrustedIdentity[] =>
    old.identities.filter((known) => known.issuer === issuer && includesIdentity(known.identity, identity));
  const isWidened = (signer: TrustedIdentity): boolean =>
    formerOf(signer).length > 0 &&
    !formerOf(signer).some(({ repository }) => includesIdentity(repository, signer.repository));
  const roots = [old, next].flatMap(({ trustedRoot }) =>
    trustedRoot === undefined ? [] : JSON.stringify(trustedRoot),
  );
  return [
    next.keys.some((key) => !old.keys.some((known) => known.equals(key))) && "another key is trusted",
    next.identities.some((signer) => formerOf(signer).length === 0) && "another identity is trusted",
    next.identities.some(isWidened) && "signatures from another repository are trusted",
    new Set(roots).size > 1 && "another trustedRoot vouches for its identities",
  ];
}

/** `undefined` matches everything. Two different globs are not compared. */
function includesIdentity(outer: Glob | undefined, inner: Glob | undefined): boolean {
  if (outer === undefined || inner === undefined) return outer === undefined;
  return outer.pattern === inner.pattern || (!/[*{]/.test(inner.pattern) && outer.matches(inner.pattern));
}

function blockedBy(rule: SecurityRule | undefined): readonly string[] {
  return rule?.blockSeverity === undefined ? [] : SEVERITIES.slice(0, SEVERITIES.indexOf(rule.blockSeverity) + 1);
}
