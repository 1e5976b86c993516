/**
 * Decides what retention deletes from one repository. Tags expire by the keep rules. A manifest stays while a tag
 * reaches it, directly or through its *parents*: the indexes that list it, and the image that it signs or describes.
 * Otherwise it is deleted once it and all its parents have been untagged for long enough, by the longest rule of the
 * tags that they had.
 */

import type { Hlc } from "../../shared/crdt/hlc.ts";
import { nextHlc, wallMsOf } from "../../shared/crdt/hlc.ts";
import type { Dot } from "../../shared/crdt/version-vector.ts";
import { isFutureDated } from "../../shared/future-dated.ts";
import { WAIT_LEASE_MS } from "../../shared/limits.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../shared/oci/reference.ts";
import type { Policy } from "../../shared/policy/policy.ts";
import { firstMatch } from "../../shared/policy/rule.ts";
import type { RetentionRule } from "../../shared/policy/sections/retention.ts";
import { mayDeleteManifests } from "../../shared/policy/sections/retention.ts";
import { type ExpiringUpstream, followRuleOf, upstreamOf } from "../../shared/policy/sections/upstreams.ts";
import type { Ages } from "./ages.ts";

export type TagFacts = {
  readonly tag: Tag;
  /** Identifies the write that is the tag's current value. */
  readonly dot: Dot;
  readonly hlc: Hlc;
  readonly digest: Digest;
  /** Whether an import set the tag. Its timestamp then says nothing about the age of the build. */
  readonly isImported?: boolean;
  /** Whether its node has since set a tag with an earlier timestamp, so that one of the two is from a wrong clock. */
  readonly isOutOfOrder?: boolean;
};

export type ManifestFacts = {
  /** Timestamp of its last push. */
  readonly hlc: Hlc;
  readonly firstPushMs: number;
  readonly parents: readonly Digest[];
  /** The manifests that it lists. */
  readonly children: readonly Digest[];
  /** The tags that the manifest has had, including present ones and those of parents that retention has deleted. */
  readonly formerTags: readonly Tag[];
  /** Whether a tag that retention must not touch points to it: immutable and not expirable, or either side of a conflict. */
  readonly isProtected: boolean;
  /** If the manifest is untagged: the latest Unix time at which it may still have had a tag. */
  readonly untaggedSinceMs: number;
};

export type RepositoryFacts = {
  readonly repo: RepositoryName;
  /** Excludes tags in conflict, and tags that attach a signature to its image. */
  readonly tags: readonly TagFacts[];
  readonly manifests: ReadonlyMap<Digest, ManifestFacts>;
  /** Tags whose histories may be incomplete, and until when. */
  readonly gaps: { readonly tags: readonly Tag[]; readonly untilMs: number };
  /** The tags and digests in the lists of images in use. */
  readonly listed?: ReadonlySet<Tag | Digest>;
  /** Unix time of the oldest among the last reports of these lists. Absent if there is no list. */
  readonly reportedMs?: number | undefined;
};

export type PullFacts = {
  /** Unix times of the last pulls. */
  readonly pulledMs: ReadonlyMap<Tag | Digest, number>;
  /** Unix times at which a client that may have been pushing found the image by HEAD, and so sent nothing. */
  readonly pushedMs: ReadonlyMap<Tag | Digest, number>;
  /** Unix times at which `meridian wait` last asked for a digest. That keeps it and its tags for `WAIT_LEASE_MS`. */
  readonly waitedMs: ReadonlyMap<Tag | Digest, number>;
  /** Pull records before this time may be lost, so anything may have been pulled until then. */
  readonly completeSinceMs: number;
};

export const NO_PULLS: PullFacts = {
  pulledMs: new Map(),
  pushedMs: new Map(),
  waitedMs: new Map(),
  completeSinceMs: 0,
};

/** Combines several rules: the one with the longest `untagged`, and the longest `keepPulledFor`, or 0. */
type KeepTerms = { readonly rule: RetentionRule; readonly pulledForMs: number };

export type Expired = {
  readonly rule: RetentionRule | ExpiringUpstream;
  readonly pulledForMs: number;
  readonly digest: Digest;
} & (
  | (TagFacts & { readonly kind: "tag" })
  | (Pick<ManifestFacts, "hlc" | "parents" | "formerTags"> & {
      readonly kind: "manifest";
      /** Deleted one round after its tags, so that a client that has just pulled one still gets the layers. */
      readonly followsTags?: boolean;
    })
);

type ExpiredTag = Extract<Expired, { readonly kind: "tag" }>;

/** `isListed`: a list of images in use names the manifest or one of its parents, and keeps it until that ends. */
type Unreachable = KeepTerms & { readonly sinceMs: number; readonly isListed?: true };

export type RetentionDecision = {
  readonly expired: readonly Expired[];
  /** The manifests that no remaining tag reaches and that a rule will delete, with the time they became unreachable. */
  readonly unreachable: ReadonlyMap<Digest, Unreachable>;
};

export function decideRetention(
  policy: Policy,
  facts: RepositoryFacts,
  pulls: PullFacts,
  ages: Ages,
): RetentionDecision {
  const listed = listedImages(facts);
  const isInUse = usageCheck(facts, pulls, ages);
  // A push inferred from a HEAD keeps its own tag and displaces no other: looking up old tags must not expire new ones.
  const renewed = withSkippedPushes(facts, pulls);
  const candidates = expiredTags(policy, facts, ages);
  const stillExpired = tagsOf(renewed === facts ? candidates : expiredTags(policy, renewed, ages));

  const expired: Expired[] = [];
  for (const candidate of candidates) {
    const { tag, digest, pulledForMs } = candidate;
    const isRenewedByHead = !stillExpired.has(tag);
    if (isRenewedByHead || isInUse(tag, pulledForMs) || isInUse(digest, pulledForMs)) continue;
    expired.push(candidate);
  }

  const unreachable = new Map<Digest, Unreachable>();
  if (!mayDeleteManifests(policy.retention, facts.repo)) return { expired, unreachable };

  const expiring = tagsOf(expired);
  const ownTermsOf = ownTerms(policy, facts);
  const deleted = new Set<Digest>();
  for (const [digest, sinceMs] of unreachableSince(renewed, expiring, ages.nowMs)) {
    const manifest = facts.manifests.get(digest);
    if (manifest === undefined) continue;
    const { hlc, parents, formerTags } = manifest;
    const parentTerms = parents.map((parent) => unreachable.get(parent));
    const terms = [...ownTermsOf(manifest), ...parentTerms].reduce(longerTerms);
    if (terms?.rule.untaggedMs === undefined) continue;
    const isListed = listed.has(digest) || parentTerms.some((parent) => parent?.isListed === true);
    unreachable.set(digest, { ...terms, sinceMs, ...(isListed && { isListed }) });

    if (!ages.hasAge(sinceMs, terms.rule.untaggedMs)) continue;
    if (isInUse(digest, terms.pulledForMs)) continue;
    if (!parents.every((parent) => deleted.has(parent))) continue;
    deleted.add(digest);
    const tagPerRule = oneTagPerRule(policy, facts.repo, formerTags);
    expired.push({ kind: "manifest", ...terms, digest, hlc, parents, formerTags: tagPerRule });
  }
  return { expired, unreachable };
}

/** Returns a check of whether a name is leased, may be running, or may have been pulled within `pulledForMs`. */
function usageCheck(
  facts: RepositoryFacts,
  pulls: PullFacts,
  ages: Ages,
): (name: Tag | Digest, pulledForMs: number) => boolean {
  const leased = leasedManifests(facts, pulls, ages);
  const isRunning = mayBeRunning(facts, pulls);
  const usedWithin = new Map<number, ReadonlySet<Tag | Digest>>();
  return (name, pulledForMs) => {
    if (leased.has(name) || isRunning(name)) return true;
    if (pulledForMs <= 0) return false;
    const mayHaveLostPulls = pulls.completeSinceMs > 0 && !ages.hasAge(pulls.completeSinceMs, pulledForMs);
    if (mayHaveLostPulls) return true;
    const used = usedWithin.getOrInsertComputed(pulledForMs, () => usedSince(facts, pulls, ages.cutoffMs(pulledForMs)));
    return used.has(name);
  };
}

function tagsOf(expired: readonly Expired[]): ReadonlySet<Tag> {
  return new Set(expired.filter((one) => one.kind === "tag").map(({ tag }) => tag));
}

function oneTagPerRule({ retention }: Policy, repo: RepositoryName, tags: readonly Tag[]): readonly Tag[] {
  const byRule = new Map<RetentionRule | undefined, Tag>();
  for (const tag of tags) byRule.set(firstMatch(retention, repo, tag), tag);
  return [...byRule.values()];
}

/** Returns the next time at which another item may expire if nothing changes, or infinity. */
export function nextExpiryMs(
  { retention }: Policy,
  facts: RepositoryFacts & RetentionDecision,
  pulls: PullFacts,
  ages: Ages,
): number {
  const { repo, tags, unreachable } = { ...facts, ...withSkippedPushes(facts, pulls) };
  const rules = retention.filter(({ match }) => match.matches(repo));
  const pulledMs = [pulls.completeSinceMs, ...pulls.pulledMs.values()];
  return [
    ...tags.map(({ tag, hlc }) => ages.dueMs(wallMsOf(hlc), firstMatch(rules, repo, tag)?.keep?.forMs ?? 0)),
    ...unreachable.values().map(({ sinceMs, rule }) => ages.dueMs(sinceMs, rule.untaggedMs ?? 0)),
    ...pulls.waitedMs.values().map((atMs) => ages.dueMs(atMs, WAIT_LEASE_MS)),
    ...rules.flatMap(({ pulledForMs }) =>
      pulledForMs === undefined ? [] : pulledMs.map((atMs) => ages.dueMs(atMs, pulledForMs)),
    ),
  ].reduce((first, atMs) => (atMs > ages.nowMs ? Math.min(first, atMs) : first), Number.POSITIVE_INFINITY);
}

/** Returns the facts as if clients had sent the pushes that they skipped after a HEAD. */
function withSkippedPushes(facts: RepositoryFacts, { pushedMs }: PullFacts): RepositoryFacts {
  if (pushedMs.size === 0) return facts;
  // A skipped push counts as later than the writes of the same millisecond.
  const tags = facts.tags.map((one) => ({ ...one, hlc: nextHlc(one.hlc, (pushedMs.get(one.tag) ?? 0) + 1) }));
  const manifests = facts.manifests.entries().map(([digest, one]) => {
    const untaggedSinceMs = Math.max(one.untaggedSinceMs, pushedMs.get(digest) ?? 0);
    return [digest, { ...one, untaggedSinceMs }] as const;
  });
  return { ...facts, tags, manifests: new Map(manifests) };
}

/** Returns the tag or digest under which the item was pushed. */
export function nameOf(expired: Expired): Tag | Digest {
  return expired.kind === "tag" ? expired.tag : expired.digest;
}

/** Returns the names by which a client can pull the item. */
export function namesOf(expired: Expired): readonly (Tag | Digest)[] {
  return expired.kind === "tag" ? [expired.tag, expired.digest] : [expired.digest];
}

/**
 * Returns the names in use. A pull of a manifest by digest also counts for its indexes, because they carry its tag and
 * its signature. If one of them was pulled as well, that explains the pull, and older builds that share the manifest
 * are not kept by it.
 */
export function usedSince(
  { manifests }: { readonly manifests: ReadonlyMap<Digest, Pick<ManifestFacts, "children">> },
  { pulledMs }: Pick<PullFacts, "pulledMs">,
  sinceMs: number,
): ReadonlySet<Tag | Digest> {
  const pulled = new Set(pulledMs.entries().flatMap(([name, atMs]) => (atMs > sinceMs ? [name] : [])));
  const indexesOf = new Map<Tag | Digest, Digest[]>();
  for (const [digest, { children }] of manifests) {
    for (const child of children) indexesOf.getOrInsert(child, []).push(digest);
  }
  const used = new Set(pulled);
  for (const name of used) {
    const indexes = indexesOf.get(name) ?? [];
    if (!indexes.some((index) => pulled.has(index))) for (const index of indexes) used.add(index);
  }
  return used;
}

/** Returns the check by which retention, `unusedFor` and `prune` spare a name: it is listed, or was pulled since a report. */
export function mayBeRunning(
  facts: Parameters<typeof listedImages>[0] & Pick<RepositoryFacts, "reportedMs">,
  pulls: PullFacts,
): (name: Tag | Digest) => boolean {
  const [listed, isUsed] = [listedImages(facts), usedSinceReport(facts, pulls)];
  return (name) => listed.has(name) || isUsed(name);
}

/**
 * Returns a check of whether a name may have been pulled since `reportedMs`. Such an image may have been deployed, and
 * only the next report can tell. This holds before a list counts as silent too: a rollback deploys an image that has
 * expired already, and retention runs more often than a reporter.
 */
export function usedSinceReport(
  facts: Parameters<typeof usedSince>[0] & Pick<RepositoryFacts, "reportedMs">,
  pulls: PullFacts,
): (name: Tag | Digest) => boolean {
  const { reportedMs } = facts;
  if (reportedMs === undefined) return () => false;
  if (pulls.completeSinceMs >= reportedMs) return () => true;
  const used = usedSince(facts, pulls, reportedMs - 1);
  return (name) => used.has(name);
}

/** Returns the manifests that a deployment is about to pull, and the indexes that carry their signatures. */
export function leasedManifests(
  facts: Parameters<typeof usedSince>[0],
  { waitedMs }: PullFacts,
  ages: Ages,
): ReadonlySet<Tag | Digest> {
  return waitedMs.size === 0 ? new Set() : usedSince(facts, { pulledMs: waitedMs }, ages.cutoffMs(WAIT_LEASE_MS));
}

/** Returns the listed tags and manifests, with the indexes that carry their signatures. */
export function listedImages(
  facts: Parameters<typeof usedSince>[0] &
    Pick<RepositoryFacts, "listed"> & { readonly tags: readonly Pick<TagFacts, "tag" | "digest">[] },
): ReadonlySet<Tag | Digest> {
  const { tags, listed = new Set<Tag | Digest>() } = facts;
  if (listed.size === 0) return listed;
  const names = [...listed, ...tags.flatMap(({ tag, digest }) => (listed.has(tag) ? digest : []))];
  return usedSince(facts, { pulledMs: new Map(names.map((name) => [name, 1])) }, 0);
}

/** Returns the retention terms of each tag that a manifest had or may have had. `undefined` means keep for ever. */
function ownTerms(
  { retention }: Policy,
  { repo, gaps }: RepositoryFacts,
): (manifest: ManifestFacts) => readonly (KeepTerms | undefined)[] {
  const rules = retention.filter(({ match }) => match.matches(repo));
  const termsOf = (tag?: Tag): KeepTerms | undefined => {
    const rule = firstMatch(rules, repo, tag);
    return rule === undefined ? undefined : { rule, pulledForMs: rule.pulledForMs ?? 0 };
  };
  const gapTerms = gaps.tags.length === 0 ? [] : [gaps.tags.map(termsOf).reduce(longerTerms)];
  return ({ formerTags, parents, firstPushMs }) => [
    ...(formerTags.length + parents.length === 0 ? [termsOf()] : formerTags.map(termsOf)),
    ...(firstPushMs <= gaps.untilMs ? gapTerms : []),
  ];
}

function longerTerms(left: KeepTerms | undefined, right: KeepTerms | undefined): KeepTerms | undefined {
  if (left?.rule.untaggedMs === undefined || right?.rule.untaggedMs === undefined) return undefined;
  const { rule } = right.rule.untaggedMs > left.rule.untaggedMs ? right : left;
  return { rule, pulledForMs: Math.max(left.pulledForMs, right.pulledForMs) };
}

function expiredTags(policy: Policy, { repo, tags, manifests }: RepositoryFacts, ages: Ages): ExpiredTag[] {
  const expired: ExpiredTag[] = [];
  const from = upstreamOf(policy.upstreams, repo);
  const newestFirst = tags.toSorted((left, right) => Number(right.hlc - left.hlc));
  for (const [rule, own] of Map.groupBy(newestFirst, ({ tag }) => firstMatch(policy.retention, repo, tag))) {
    if (rule?.keep === undefined) continue;
    const { keep } = rule;
    const isKeptByName = (tag: Tag): boolean => keep.tags.some((glob) => glob.matches(tag));
    const rankings = rankingsOf(own, ages.nowMs);
    const last = new Set(rankings.flatMap((ranked) => ranked.slice(0, keep.last)));
    const images = new Set(
      rankings.flatMap((ranked) => [...newestImages(ranked, manifests, keep.images ?? 0, isKeptByName)]),
    );
    for (const facts of own) {
      const isKept =
        last.has(facts) ||
        images.has(facts.digest) ||
        (keep.forMs !== undefined && !ages.hasAge(wallMsOf(facts.hlc), keep.forMs)) ||
        isKeptByName(facts.tag) ||
        firstMatch(policy.unexpirable, repo, facts.tag) !== undefined ||
        // A followed tag would be copied from the upstream again.
        followRuleOf(from, facts.tag) !== undefined;
      if (!isKept) expired.push({ kind: "tag", rule, pulledForMs: rule.pulledForMs ?? 0, ...facts });
    }
  }
  return expired;
}

/**
 * A tag stays if it is among the newest of all tags, or of those that clients have pushed. So an import of old builds
 * displaces no client's tag. Ranking imports last would instead expire at once those of a registry that is still in use.
 * Likewise, a tag that a wrong clock may have dated too late keeps its own place, and takes no other's.
 */
function rankingsOf(newestFirst: readonly TagFacts[], nowMs: number): readonly (readonly TagFacts[])[] {
  const withAndWithout = (tags: readonly TagFacts[], isDoubtful: (tag: TagFacts) => boolean) =>
    tags.some(isDoubtful) ? [tags, tags.filter((tag) => !isDoubtful(tag))] : [tags];
  return withAndWithout(newestFirst, ({ isImported }) => isImported === true).flatMap((tags) =>
    withAndWithout(tags, ({ isOutOfOrder, hlc }) => isOutOfOrder === true || isFutureDated(wallMsOf(hlc), nowMs)),
  );
}

/** Sets `isOutOfOrder`. The timestamps must be those of the writes that the dots name. */
export function markOutOfOrder(tags: readonly TagFacts[]): readonly TagFacts[] {
  const earliestSince = new Map<Dot["origin"], Hlc>();
  const marked = new Set<TagFacts>();
  for (const one of tags.toSorted((left, right) => right.dot.seq - left.dot.seq)) {
    if (one.hlc > (earliestSince.get(one.dot.origin) ?? one.hlc)) marked.add(one);
    else earliestSince.set(one.dot.origin, one.hlc);
  }
  return tags.map((one) => (marked.has(one) ? { ...one, isOutOfOrder: true } : one));
}

/**
 * Returns the newest `count` images, with their child manifests. Many builds tag each platform too, before or after
 * they push the index, so such a tag counts for the newest tagged index above it.
 *
 * A tag that is kept by its name displaces no image. It still makes its own image new, so that an old build which has
 * just become a release keeps its other tags.
 */
function newestImages(
  newestFirst: readonly TagFacts[],
  manifests: RepositoryFacts["manifests"],
  count: number,
  isKeptByName: (tag: Tag) => boolean,
): ReadonlySet<Digest> {
  if (count === 0) return new Set();
  const withParts = (digest: Digest): ReadonlySet<Digest> => {
    const parts = new Set([digest]);
    for (const part of parts) for (const child of manifests.get(part)?.children ?? []) parts.add(child);
    return parts;
  };
  const tagged = new Map(newestFirst.map(({ digest }) => [digest, withParts(digest)]));
  const listed = new Set(tagged.values().flatMap((parts) => parts.values().drop(1)));
  const imageOf = new Map<Digest, ReadonlySet<Digest>>();
  for (const [digest, parts] of tagged) {
    if (!listed.has(digest)) for (const part of parts) imageOf.getOrInsert(part, parts);
  }
  const newestOf = (tags: readonly TagFacts[]): readonly Digest[] => {
    const images = new Set(tags.flatMap(({ digest }) => imageOf.get(digest) ?? []));
    return [...images].slice(0, count).flatMap((parts) => [...parts]);
  };
  return new Set([...newestOf(newestFirst.filter(({ tag }) => !isKeptByName(tag))), ...newestOf(newestFirst)]);
}

/** Returns the newest tag that stays, for each image that has one. */
export function remainingTags(tags: readonly TagFacts[], expired: readonly Expired[]): ReadonlyMap<Digest, Tag> {
  const expiring = tagsOf(expired);
  const remaining = tags
    .filter(({ tag }) => !expiring.has(tag))
    .toSorted((left, right) => Number(left.hlc - right.hlc));
  return new Map(remaining.map(({ digest, tag }) => [digest, tag]));
}

/** Returns when each manifest became unreachable from tags, parents first. Skips cycles and kept subtrees. */
function unreachableSince(
  { tags, manifests }: RepositoryFacts,
  expiring: ReadonlySet<Tag>,
  nowMs: number,
): Map<Digest, number> {
  const kept = new Set<Digest>();
  const losingTag = new Set<Digest>();
  for (const { tag, digest } of tags) {
    if (expiring.has(tag)) losingTag.add(digest);
    else kept.add(digest);
  }

  const since = new Map<Digest, number>();
  const children = new Map<Digest, Digest[]>();
  const parentsLeft = new Map<Digest, number>();
  const ready: Digest[] = [];
  for (const [digest, { parents }] of manifests) {
    if (parents.length === 0) ready.push(digest);
    else parentsLeft.set(digest, parents.length);
    for (const parent of parents) children.getOrInsert(parent, []).push(digest);
  }
  for (const digest of ready) {
    const manifest = manifests.get(digest);
    if (manifest === undefined || manifest.isProtected || kept.has(digest)) continue;
    const ownMs = losingTag.has(digest) ? nowMs : manifest.untaggedSinceMs;
    since.set(
      digest,
      manifest.parents.reduce((latest, parent) => Math.max(latest, since.get(parent) ?? nowMs), ownMs),
    );
    for (const child of children.get(digest) ?? []) {
      const left = (parentsLeft.get(child) ?? 0) - 1;
      parentsLeft.set(child, left);
      if (left === 0) ready.push(child);
    }
  }
  return since;
}
