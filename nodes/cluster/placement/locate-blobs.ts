import type { Digest } from "../../../shared/oci/digest.ts";
import { queryBlobs } from "../membership/ask-have.ts";
import type { AskMembersDeps } from "../membership/ask-members.ts";
import { otherMembers } from "../membership/other-members.ts";
import { withTimeout } from "../runtime/deadline.ts";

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
  const sizes = new Map<Digest, number>();
  if (digests.size === 0) return { sizes, isComplete: true };

  const reachable = new Map(directory.reachable().map((peer) => [peer.nodeInfo.node, peer]));
  const query = { digests: [...digests] };
  const allFound = new AbortController();
  const askAll = async (deadline: AbortSignal): Promise<readonly boolean[]> => {
    const calls = otherMembers(directory, membership).map(async ({ node }) => {
      const { found, failure } = await queryBlobs(timers, reachable.get(node), query, deadline);
      for (const { digest, size } of found) if (digests.has(digest)) sizes.set(digest, size);
      if (sizes.size === digests.size) allFound.abort();
      return failure === undefined;
    });
    return await Promise.all(calls);
  };
  const answered = await withTimeout(timers, timeoutMs, askAll, AbortSignal.any([signal, allFound.signal]));
  return { sizes, isComplete: allFound.signal.aborted || !answered.includes(false) };
}
