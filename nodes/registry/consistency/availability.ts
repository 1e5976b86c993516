/** Finds out whether the cluster still has blobs. Peers are asked only for those that are not here, and pin nothing. */
import { MISS_PROBE_TIMEOUT_MS } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { AskMembersDeps } from "../../cluster/membership/ask-members.ts";
import { locateBlobs } from "../../cluster/placement/locate-blobs.ts";
import type { Images } from "../../storage/images/images.ts";

export type AvailabilityDeps = AskMembersDeps & { readonly images: Pick<Images, "stored"> };

/** `lost`: all members responded, and a blob is on none. `out-of-reach`: an unreachable member may have it. */
type Availability = "available" | "out-of-reach" | "lost";

export async function availabilityOf(
  deps: AvailabilityDeps,
  blobs: readonly Digest[],
  signal: AbortSignal,
): Promise<Availability> {
  const missing = new Set(blobs).difference(await deps.images.stored(blobs));
  const { sizes, isComplete } = await locateBlobs(deps, missing, MISS_PROBE_TIMEOUT_MS, signal);
  if (sizes.size === missing.size) return "available";
  return isComplete ? "lost" : "out-of-reach";
}
