/** Distinguishes cached from pushed content, and reads the inputs of the `unusedFor` rule for cache expiry. */
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { hasConflict, isFromUpstream, targetOf, type Version, winnerOf } from "../../../shared/crdt/register.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Policy } from "../../../shared/policy/policy.ts";
import { firstMatch } from "../../../shared/policy/rule.ts";
import { cacheTag } from "../../../shared/policy/tag-cache.ts";
import { SCANNER_ACTOR } from "../../../shared/security/verdict.ts";
import type { TagFacts } from "../../protocol/retention.ts";
import type { CachedManifest, CacheFacts } from "../../protocol/unused-images.ts";
import { MetadataReader } from "../reader/metadata-reader.ts";
import { REPAIR_ACTOR } from "../registers/pending-deletes.ts";
import type { Store, View } from "../rows/view.ts";
import { type ManifestName, RepositoryGraph, subjectOfTag } from "./repository-graph.ts";

/** Reports whether a client has pushed or tagged the manifest, and it is not deleted. */
export async function isPushedManifest(view: View, { repo, digest }: ManifestName): Promise<boolean> {
  const reader = new MetadataReader(view);
  const link = await reader.register({ kind: "manifest", repo, digest });
  if (winnerOf(link)?.value.kind !== "manifest") return false;
  if (link.versions.some(isPush)) return true;
  for (const tag of await new RepositoryGraph(view, repo).tagsOf(digest)) {
    const { versions } = await reader.register({ kind: "tag", repo, tag });
    if (versions.some((version) => isPush(version) && targetOf(version) === digest)) return true;
  }
  return false;
}

/** Returns `undefined` while any manifest is not fully replicated, because its references are unknown. */
export async function readCacheFacts(
  store: Store,
  repo: RepositoryName,
  policy: Policy,
  signal: AbortSignal,
): Promise<CacheFacts | undefined> {
  const [reader, graph] = [new MetadataReader(store), new RepositoryGraph(store, repo)];
  const manifests = new Map<Digest, CachedManifest>();
  for await (const { digest, register } of graph.liveLinks()) {
    signal.throwIfAborted();
    const link = winnerOf(register);
    if (link?.value.kind !== "manifest") continue;
    if ((await graph.linked(digest)) === undefined) return undefined;

    const writes = [...register.versions];
    const tags: TagFacts[] = [];
    let isPinned = false;
    for (const tag of await graph.tagsOf(digest)) {
      cacheTag(policy, repo, tag);
      const moves = await reader.register({ kind: "tag", repo, tag });
      const winner = winnerOf(moves);
      writes.push(...moves.versions.filter((version) => targetOf(version) === digest));
      isPinned ||= hasConflict(moves) || firstMatch(policy.immutable, repo, tag) !== undefined;
      if (winner === undefined || (subjectOfTag(tag) ?? digest) !== digest) continue;
      // The loser of two concurrent refreshes stays in the tag's register, so it can be deleted only after the tag.
      if ((targetOf(winner) ?? digest) === digest) tags.push({ tag, digest, dot: winner.dot, hlc: winner.hlc });
      else isPinned = true;
    }
    manifests.set(digest, {
      hlc: link.hlc,
      fetchedMs: writes.filter(isFromUpstream).reduce((last, { hlc }) => Math.max(last, wallMsOf(hlc)), 0),
      isPinned: isPinned || writes.some(isPush),
      tags,
      children: (await graph.childrenOf(digest)).map((child) => child.digest),
      attachments: (await graph.attachmentsOf(digest)).filter((other) => other !== digest),
    });
  }
  return { manifests };
}

/** Scan reports and add-wins repairs are written by the registry itself, so they do not count as pushes. */
export function isPush(version: Version): boolean {
  const { actor } = version.author;
  return version.value.kind !== "removed" && !isFromUpstream(version) && ![SCANNER_ACTOR, REPAIR_ACTOR].includes(actor);
}
