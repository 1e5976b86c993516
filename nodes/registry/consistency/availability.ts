/** Finds out whether the cluster still has blobs. Peers are asked only for those that are not here, and pin nothing. */
import { MISS_PROBE_TIMEOUT_MS } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { askHave } from "../../cluster/membership/ask-have.ts";
import type { AskMembersDeps } from "../../cluster/membership/ask-members.ts";
import { otherMembers } from "../../cluster/membership/other-members.ts";
import { within } from "../../cluster/runtime/deadline.ts";
import type { Images } from "../../storage/images/images.ts";

export type AvailabilityDeps = AskMembersDeps & { readonly images: Pick<Images, "stored"> };

/** `lost`: every member has answered, and one of the blobs is on none. `out-of-reach`: it may be on one that has not. */
type Availability = "available" | "out-of-reach" | "lost";

export async function availabilityOf(
  { images, directory, membership, timers }: AvailabilityDeps,
  blobs: readonly Digest[],
  signal: AbortSignal,
): Promise<Availability> {
  const missing = new Set(blobs).difference(await images.stored(blobs));
  if (missing.size === 0) return "available";

  const reachable = new Map(directory.reachable().map((peer) => [peer.nodeInfo.node, peer]));
  const question = { digests: [...missing] };
  const complete = new AbortController();
  const askAll = async (limit: AbortSignal): Promise<readonly boolean[]> => {
    const asking = otherMembers(directory, membership).map(async ({ node }) => {
      const { found, failure } = await askHave(timers, reachable.get(node), question, limit);
      for (const { digest } of found) missing.delete(digest);
      if (missing.size === 0) complete.abort();
      return failure === undefined;
    });
    return await Promise.all(asking);
  };
  const answered = await within(timers, MISS_PROBE_TIMEOUT_MS, askAll, AbortSignal.any([signal, complete.signal]));
  if (missing.size === 0) return "available";
  return answered.includes(false) ? "out-of-reach" : "lost";
}
