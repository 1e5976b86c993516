/**
 * Distinguishes the tags that an upstream has deleted from those that it may have lost with its storage, of which the
 * follower may hold the last copy. Both are absent from its list, and the first push after a loss makes that list look
 * healthy. So a loss is recorded as a replicated mark per tag, which survives a restart or failover of the follower.
 */

import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { isListedVersion } from "../../../shared/crdt/listed-version.ts";
import { LOST_TAGS } from "../../../shared/crdt/lost-tags.ts";
import { isTag, type RepositoryName, type Tag } from "../../../shared/oci/reference.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { desiredStateOf } from "../upstreams/followed-tags.ts";
import {
  digestAtUpstream,
  type FollowedRepository,
  historyAtUpstream,
  type Listing,
  type ListingDeps,
} from "./listing.ts";
import { recordedDelete } from "./upstream-versions.ts";

const CONCURRENCY = 4;
const BATCH_SIZE = 100;

type LossQuery = {
  readonly from: FollowedRepository;
  readonly listing: Listing;
  /** Local tags that the upstream does not list. */
  readonly unlisted: readonly Tag[];
  /** Whether this node is comparing the repository with its upstream for the first time since it began to follow. */
  readonly isFirstSync: boolean;
  readonly isDryRun?: boolean;
  readonly signal: AbortSignal;
};

/** Returns the unlisted tags that may be lost. Call it before copying, which makes all listed tags look unchanged. */
export async function findLostTags(deps: ListingDeps, query: LossQuery): Promise<ReadonlySet<Tag>> {
  const { from, unlisted } = query;
  if (hasHistory(deps, query)) return await withoutRecordedDelete(deps, query);
  const known = new Set(unlisted).intersection(await readLostMarks(deps, from.repo));
  return (await looksLikeLoss(deps, query, unlisted.length - known.size)) ? new Set(unlisted) : known;
}

/**
 * Stores the result of `findLostTags`; call it before copying. A mark is removed when the upstream lists its tag again,
 * or the tag is deleted locally. A Meridian upstream needs no marks, because it records its deletes.
 */
export async function recordLost(
  deps: ListingDeps & { readonly metadata: Pick<Metadata, "self" | "transact"> },
  query: Pick<LossQuery, "from" | "listing">,
  lost: ReadonlySet<Tag>,
): Promise<void> {
  const { metadata } = deps;
  const { from, listing } = query;
  const marked = await readLostMarks(deps, from.repo);
  const localTags = new Set(marked.size === 0 ? [] : listing.localTags);
  const obsoleteMarks = [...marked].filter((tag) => listing.tags.has(tag) || !localTags.has(tag));
  const changed = [...obsoleteMarks, ...(hasHistory(deps, query) ? [] : lost.difference(marked))];
  for (let at = 0; at < changed.length; at += BATCH_SIZE) {
    await metadata.transact(metadata.self.node, async (transaction) => {
      for (const tag of changed.slice(at, at + BATCH_SIZE)) {
        const name = `${from.repo}:${tag}`;
        await (marked.has(tag)
          ? transaction.deleteDocument(LOST_TAGS, name)
          : transaction.putDocument(LOST_TAGS, name, {}));
      }
    });
  }
}

async function readLostMarks({ metadata }: ListingDeps, repo: RepositoryName): Promise<ReadonlySet<Tag>> {
  const prefix = `${repo}:`;
  const marks = metadata.reader.documents(LOST_TAGS, { prefix });
  return new Set((await Array.fromAsync(marks, ({ name }) => name.slice(prefix.length))).filter(isTag));
}

function hasHistory({ upstreamAccess }: ListingDeps, { from, listing }: Pick<LossQuery, "from" | "listing">): boolean {
  return upstreamAccess.isMeridian(from.rule) && listing.tags.values().every((digest) => digest !== undefined);
}

async function withoutRecordedDelete(
  deps: ListingDeps,
  { from, listing, unlisted, isDryRun = false, signal }: LossQuery,
): Promise<Set<Tag>> {
  const isDeleted = async (tag: Tag): Promise<boolean> => {
    if (listing.versions !== undefined) {
      if (isDryRun) return isListedVersion(await recordedDelete(deps, from, tag, signal));
      // Require a stored delete: without one, a lagging upstream node could bring the tag back.
      const desired = await desiredStateOf(deps.metadata.reader, from.repo, tag);
      return desired !== undefined && desired.digest === undefined;
    }
    const current = (await historyAtUpstream(deps, from, tag, signal)).find(({ isCurrent }) => isCurrent);
    return current !== undefined && current.to === undefined;
  };
  const lost = new Set(unlisted);
  await forEachConcurrently(unlisted, CONCURRENCY, async (tag) => {
    if (await isDeleted(tag)) lost.delete(tag);
  });
  return lost;
}

/**
 * A registry other than Meridian appears to have lost data if it lists no tag, or if two or more tags have vanished and
 * no other still has its digest. At the first comparison, it is enough that those are more than half of the tags.
 */
async function looksLikeLoss(deps: ListingDeps, query: LossQuery, vanishedCount: number): Promise<boolean> {
  const { from, listing, isFirstSync, signal } = query;
  if (listing.tags.size === 0) return true;
  // One vanished tag is normal: some repositories keep only their latest tag.
  if (vanishedCount < 2) return false;
  // A follower of release 0.3.0 stores no marks, so it may have seen the loss and then copied later pushes.
  if (isFirstSync && vanishedCount > listing.localTags.length / 2) return true;
  for (const tag of listing.localTags.filter((one) => listing.tags.has(one))) {
    const localTag = await deps.metadata.reader.tag(from.repo, tag);
    if (localTag?.digest === (await digestAtUpstream(deps, from, { kind: "tag", tag }, signal))) return false;
  }
  return true;
}
