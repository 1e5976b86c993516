/**
 * Decides what an upstream's `unusedFor` deletes from one repository. A manifest is in use if it was fetched or pulled
 * within that time, by tag or digest. Its tags, children and attachments are then kept too. All else is deleted.
 */
import type { Hlc } from "../../shared/crdt/hlc.ts";
import { WAIT_LEASE_MS } from "../../shared/limits.ts";
import { type Digest, isDigest } from "../../shared/oci/digest.ts";
import {
  type ExpiringUpstream,
  followRuleOf,
  type UpstreamRepository,
} from "../../shared/policy/sections/upstreams.ts";
import type { Ages } from "./ages.ts";
import {
  type Expired,
  leasedManifests,
  mayBeRunning,
  type PullFacts,
  type RepositoryFacts,
  type TagFacts,
  usedSince,
} from "./retention.ts";

export type CachedManifest = {
  /** Timestamp of the manifest's link to the repository. */
  readonly hlc: Hlc;
  /** Unix time at which it or one of its tags last came from the upstream; 0 if never. */
  readonly fetchedMs: number;
  /** Pushed by a client, or the target of a tag that is immutable or in conflict. */
  readonly isPinned: boolean;
  /** Excludes tags that attach the manifest to another one. */
  readonly tags: readonly TagFacts[];
  readonly children: readonly Digest[];
  readonly attachments: readonly Digest[];
};

export type CacheFacts = { readonly manifests: ReadonlyMap<Digest, CachedManifest> };

/** Marks the manifests whose tags match a follow rule as exempt from expiry. */
export function withFollowedPinned({ manifests }: CacheFacts, from: UpstreamRepository | undefined): CacheFacts {
  const pinned = manifests.entries().map(([digest, one]) => {
    const isFollowed = one.tags.some(({ tag }) => followRuleOf(from, tag) !== undefined);
    return [digest, isFollowed ? { ...one, isPinned: true } : one] as const;
  });
  return { manifests: new Map(pinned) };
}

/** Returns what has expired, and `nextMs`: the earliest time at which more may expire, or infinity. */
export function decideUnused(
  rule: ExpiringUpstream,
  { manifests, listed = new Set(), reportedMs }: CacheFacts & Pick<RepositoryFacts, "listed" | "reportedMs">,
  pulls: PullFacts,
  ages: Ages,
): { readonly expired: readonly Expired[]; readonly nextMs: number } {
  const sinceMs = Math.max(0, ages.cutoffMs(rule.unusedForMs));
  const usedMs = new Map<Digest, number>();
  const parentsOf = new Map<Digest, Digest[]>();
  for (const [digest, manifest] of manifests) {
    const pulledMs = pulls.pulledMs.get(digest) ?? 0;
    usedMs.set(digest, Math.max(manifest.fetchedMs, pulledMs, pulls.completeSinceMs));
    for (const dependent of dependentsOf(manifest)) parentsOf.getOrInsert(dependent, []).push(digest);
  }

  const kept = new Set(manifests.entries().flatMap(([digest, { isPinned }]) => (isPinned ? [digest] : [])));
  // An index may carry the signature that lets a pinned image pass the gate.
  for (const digest of kept) for (const parent of parentsOf.get(digest) ?? []) kept.add(parent);
  const used = usedSince({ manifests }, { pulledMs: usedMs }, sinceMs);
  for (const name of used.union(leasedManifests({ manifests }, pulls, ages))) if (isDigest(name)) kept.add(name);
  for (const digest of runningManifests({ manifests, listed, reportedMs }, pulls)) kept.add(digest);
  for (const digest of kept) for (const dependent of dependentsOf(manifests.get(digest))) kept.add(dependent);

  const terms = { rule, pulledForMs: rule.unusedForMs };
  const expired: Expired[] = [];
  for (const [digest, { hlc, tags }] of manifests) {
    if (kept.has(digest)) continue;
    for (const tag of tags) expired.push({ kind: "tag", ...terms, ...tag });
    const parents = parentsOf.get(digest) ?? [];
    expired.push({ kind: "manifest", ...terms, digest, hlc, parents, formerTags: [], followsTags: tags.length > 0 });
  }
  const oldestMs = usedMs
    .values()
    .reduce((oldest, atMs) => (atMs > sinceMs ? Math.min(oldest, atMs) : oldest), Number.POSITIVE_INFINITY);
  const leaseEndsMs = [...pulls.waitedMs.values()].map((atMs) => ages.dueMs(atMs, WAIT_LEASE_MS));
  const nextMs = leaseEndsMs.reduce(
    (first, atMs) => (atMs > ages.nowMs ? Math.min(first, atMs) : first),
    ages.dueMs(oldestMs, rule.unusedForMs),
  );
  return { expired, nextMs };
}

/** Returns the cached manifests that may be running, with their children and attachments. */
export function runningManifests(
  facts: CacheFacts & Pick<RepositoryFacts, "listed" | "reportedMs">,
  pulls: PullFacts,
): ReadonlySet<Digest> {
  const { manifests } = facts;
  const tags = [...manifests.values()].flatMap((manifest) => manifest.tags);
  const running = new Set(manifests.keys().filter(mayBeRunning({ ...facts, tags }, pulls)));
  for (const digest of running) for (const dependent of dependentsOf(manifests.get(digest))) running.add(dependent);
  return running;
}

function dependentsOf(manifest: CachedManifest | undefined): readonly Digest[] {
  return manifest === undefined ? [] : [...manifest.children, ...manifest.attachments];
}
