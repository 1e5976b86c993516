/** Small blobs are stored with the metadata, so a shared bucket does not save them when their node is destroyed. */
import { BLOB_INLINE_BYTES_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Timers } from "../../ports/timers.ts";
import type { ManifestName, SizedBlob } from "../../storage/images/repository-graph.ts";
import { askPeer, type PeerCall } from "../membership/ask-members.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import type { BucketNeighbours } from "./bucket-neighbours.ts";

/** Well below the timeout of the query that this call is part of. The next query asks again. */
const HOLD_TIMEOUT_MS = 500;

export type SmallBlobsDeps = {
  readonly bucketNeighbours: Pick<BucketNeighbours, "all">;
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly timers: Timers;
};

export function isInBucket({ size }: Pick<SizedBlob, "size">): boolean {
  return size > BLOB_INLINE_BYTES_MAX;
}

/**
 * Asks the reachable neighbours on this bucket to store the small ones of `held`, which are blobs of `image`. Returns
 * those that no neighbour has confirmed yet; none if no neighbour is reachable.
 */
export async function spreadSmallBlobs(
  { bucketNeighbours, directory, timers }: SmallBlobsDeps,
  { repo, digest: manifest }: ManifestName,
  held: readonly SizedBlob[],
): Promise<readonly Digest[]> {
  const blobs = held.filter((blob) => !isInBucket(blob)).map(({ digest }) => digest);
  if (blobs.length === 0) return [];
  const members = new Set(bucketNeighbours.all().flatMap(({ node, isMember }) => (isMember ? node : [])));
  const request = { repo, manifest, token: undefined, blobs, isUrgent: false };
  const peers = directory.reachable().filter(({ nodeInfo }) => members.has(nodeInfo.node));
  if (peers.length === 0) return [];

  // One confirmation is enough, so a hung neighbour delays nothing.
  const confirmed = Promise.withResolvers<true>();
  const hold: PeerCall<boolean> = async (link, signal) => await link.hold(request, signal);
  const calls = peers.map(async (peer) => {
    const { answer } = await askPeer({ timers }, peer, { timeoutMs: HOLD_TIMEOUT_MS }, hold);
    if (answer === true) confirmed.resolve(true);
  });
  return (await Promise.race([confirmed.promise, Promise.all(calls)])) === true ? [] : blobs;
}
