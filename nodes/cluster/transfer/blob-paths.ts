import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import type { Paths } from "../paths/paths.ts";
import type { Residency } from "./residency.ts";

/** A second detour to a member covers for a relay that has just failed. */
const DETOURS_PER_MEMBER = 2;

export type BlobPathsDeps = {
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly paths: Pick<Paths, "detours">;
  readonly residency: Pick<Residency, "isBarred">;
};

export type BlobPaths = { readonly peers: readonly ReachablePeer[]; readonly detours: readonly ReachablePeer[] };

/**
 * Returns the paths on which a blob may be read: the direct links, and the detours through regions that may have it. A
 * stalled link is left out if it has such a detour.
 */
export async function blobPaths(
  { directory, paths, residency }: BlobPathsDeps,
  repo: RepositoryName | undefined,
  digest: Digest,
): Promise<BlobPaths> {
  const detours: ReachablePeer[] = [];
  const countTo = ({ nodeInfo }: ReachablePeer): number =>
    detours.filter((detour) => detour.nodeInfo.node === nodeInfo.node).length;
  for (const detour of paths.detours()) {
    if (countTo(detour) >= DETOURS_PER_MEMBER) continue;
    if (!(await residency.isBarred(digest, detour.relay.nodeInfo.region, repo))) detours.push(detour);
  }
  return { peers: directory.reachable().filter((peer) => !peer.isStalled || countTo(peer) === 0), detours };
}
