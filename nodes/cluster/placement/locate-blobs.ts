import type { Digest } from "../../../shared/oci/digest.ts";
import type { AskMembersDeps } from "../membership/ask-members.ts";
import { otherMembers } from "../membership/other-members.ts";
import { searchHolders } from "../membership/search-holders.ts";

export type LocatedBlobs = {
  /** The sizes of the blobs that some member holds. */
  readonly sizes: ReadonlyMap<Digest, number>;
  /** Whether every blob was found, or every member has answered. */
  readonly isComplete: boolean;
};

/** Queries all other members in parallel, and stops once each blob has a holder. Takes no pins. */
export async function locateBlobs(
  { directory, membership, timers }: AskMembersDeps,
  digests: ReadonlySet<Digest>,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<LocatedBlobs> {
  const members = new Set(otherMembers(directory, membership).map(({ node }) => node));
  const peers = directory.reachable().filter(({ nodeInfo }) => members.has(nodeInfo.node));
  const query = { digests: [...digests], peers, deadlineMs: timeoutMs, until: "each-blob" } as const;
  const { holders, unanswered } = await searchHolders(timers, query, signal);
  const sizes = new Map([...holders.values()].flat().map(({ blob }) => [blob.digest, blob.size]));
  return { sizes, isComplete: sizes.size === digests.size || peers.length - unanswered.size === members.size };
}
