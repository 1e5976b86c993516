/** Keeps a follower from going back when a Meridian's node answers that is behind, as after a failover. */
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { hasSeen, type ListedVersion } from "../../../shared/crdt/listed-version.ts";
import type { Want } from "../../../shared/crdt/wanted-images.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import type { Tag } from "../../../shared/oci/reference.ts";
import { wantOf } from "../upstreams/followed-tags.ts";
import { answered, type FollowedRepository, historyAtUpstream, type ListingDeps } from "./listing.ts";

type Offer = {
  readonly from: FollowedRepository;
  readonly name: Tag | Digest;
  readonly stored: Want | undefined;
  readonly listed: Want;
};

export async function isOutdated(deps: ListingDeps, offer: Offer, signal: AbortSignal): Promise<boolean> {
  const { stored, listed } = offer;
  if (stored?.version === undefined || listed.version === undefined) {
    return await isOutdatedByHistory(deps, offer, signal);
  }
  if (hasSeen(listed.version, stored.version)) return false;
  if (hasSeen(stored.version, listed.version)) return true;
  // The upstream will settle concurrent writes by their timestamps too. A new url may name an unrelated registry.
  return listed.url === stored.url && listed.version < stored.version;
}

/**
 * For an upstream of 0.3.0, and for a tag that 0.3.0 has copied. A rollback looks the same in the list of tags as a node that
 * is behind, but its history has the image that is shown here.
 */
async function isOutdatedByHistory(
  deps: ListingDeps,
  { from, name, listed }: Offer,
  signal: AbortSignal,
): Promise<boolean> {
  if (isDigest(name) || !deps.upstreamAccess.isMeridian(from.rule)) return false;
  const shown = await deps.metadata.reader.tag(from.repo, name);
  if (shown === undefined || shown.digest === listed.digest) return false;
  const moves = await historyAtUpstream(deps, from, name, signal);
  const [held, offered] = [moves.find(({ to }) => to === shown.digest), moves.find(({ to }) => to === listed.digest)];
  // Behind a balancer, the history may come from a better node than the digest. One that lacks the image shown here can
  // still have taken a later push. Only that case compares two clocks.
  return held?.isCurrent ?? (offered !== undefined && offered.atMs < wallMsOf(shown.version.hlc));
}

/** For what a list with versions lacks. Returns the version of its delete, if that came after all that is known here. */
export async function recordedDelete(
  deps: ListingDeps,
  from: FollowedRepository,
  name: Tag | Digest,
  signal: AbortSignal,
): Promise<ListedVersion | undefined> {
  const { digest, version } = (await wantOf(deps.metadata.reader, from.repo, name)) ?? {};
  if (digest === undefined && version !== undefined) return version;
  const deleted = await answered(deps, async (limit) => await deps.upstreamAccess.tombstone(from, name, limit), signal);
  return deleted !== undefined && (version === undefined || hasSeen(deleted, version)) ? deleted : undefined;
}
