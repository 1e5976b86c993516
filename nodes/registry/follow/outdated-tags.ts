/**
 * Keeps a tag from going back when a Meridian's node answers that is behind, as after a failover. A rollback looks the
 * same in the list of tags, but its history has the image that is shown here.
 */
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import type { Version } from "../../../shared/crdt/register.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Tag } from "../../../shared/oci/reference.ts";
import { type FollowedRepository, historyAtUpstream, type ListingDeps } from "./listing.ts";
import { OutdatedError } from "./progress.ts";

type Offer = {
  readonly from: FollowedRepository;
  readonly tag: Tag;
  readonly shown: { readonly digest: Digest; readonly version: Version };
  /** What the upstream shows instead. */
  readonly digest: Digest;
};

/** @throws {OutdatedError} */
export async function expectNewer(deps: ListingDeps, offer: Offer, signal: AbortSignal): Promise<void> {
  const { from, tag, shown, digest } = offer;
  if (!deps.upstreamAccess.isMeridian(from.rule)) return;
  const moves = await historyAtUpstream(deps, from, tag, signal);
  const [held, offered] = [moves.find(({ to }) => to === shown.digest), moves.find(({ to }) => to === digest)];
  // Behind a balancer, the history may come from a better node than the digest. One that lacks the image shown here can
  // still have taken a later push. Only that case compares two clocks.
  const isOutdated = held?.isCurrent ?? (offered !== undefined && offered.atMs < wallMsOf(shown.version.hlc));
  if (!isOutdated) return;
  throw new OutdatedError(
    `the node that answers at ${from.rule.url} shows an older image, so this one is kept; ` +
      "if that node will not catch up, push the tag there again",
  );
}
