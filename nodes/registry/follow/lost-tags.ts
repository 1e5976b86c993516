/**
 * Tells the tags that an upstream has deleted from those that it may have lost with its storage, of which the follower
 * may hold the last copy. Both are absent from its list, and the first push after a loss makes that list look healthy.
 */
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import type { Tag } from "../../../shared/oci/reference.ts";
import { answered, digestAtUpstream, type FollowedRepository, type Listing, type ListingDeps } from "./listing.ts";

const QUESTIONS_AT_ONCE = 4;

type Absence = {
  readonly from: FollowedRepository;
  readonly listing: Listing;
  /** Held here, and not listed there. */
  readonly unlisted: readonly Tag[];
  /** The result of the last comparison; `undefined` if this node has made none since it began to follow. */
  readonly lostBefore: ReadonlySet<Tag> | undefined;
  readonly signal: AbortSignal;
};

/** Call it before the listed tags are copied, which would make them all look unchanged. */
export async function lostTags(deps: ListingDeps, absence: Absence): Promise<ReadonlySet<Tag>> {
  const { from, listing, unlisted, lostBefore } = absence;
  const hasHistory = listing.tags.values().every((digest) => digest !== undefined);
  if (hasHistory && deps.upstreamAccess.isMeridian(from.rule)) return await withoutDeleteInHistory(deps, absence);
  const known = new Set(unlisted).intersection(lostBefore ?? new Set());
  return (await looksLikeLoss(deps, absence, unlisted.length - known.size)) ? new Set(unlisted) : known;
}

async function withoutDeleteInHistory(deps: ListingDeps, { from, unlisted, signal }: Absence): Promise<Set<Tag>> {
  const lost = new Set(unlisted);
  await forEachConcurrently(unlisted, QUESTIONS_AT_ONCE, async (tag) => {
    const wasDeleted = async (limit: AbortSignal) => await deps.upstreamAccess.wasDeleted(from, tag, limit);
    if (await answered(deps, wasDeleted, signal)) lost.delete(tag);
  });
  return lost;
}

async function looksLikeLoss(deps: ListingDeps, absence: Absence, vanished: number): Promise<boolean> {
  const { from, listing, lostBefore, signal } = absence;
  if (listing.tags.size === 0) return true;
  // One tag that gives way to the next is how some repositories live.
  if (vanished < 2) return false;
  // An earlier follower may have seen the loss, and have copied what was pushed after it.
  if (lostBefore === undefined && vanished > listing.held.length / 2) return true;
  for (const tag of listing.held.filter((one) => listing.tags.has(one))) {
    const shown = await deps.metadata.reader.tag(from.repo, tag);
    if (shown?.digest === (await digestAtUpstream(deps, from, { kind: "tag", tag }, signal))) return false;
  }
  return true;
}
