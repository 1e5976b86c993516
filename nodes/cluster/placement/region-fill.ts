import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { DIGESTS_ASKED_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { HoldRequest, PeerCalls } from "../../ports/peers.ts";
import type { Timers } from "../../ports/timers.ts";
import type { Images } from "../../storage/images/images.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import { within } from "../runtime/deadline.ts";
import { HOLD_ANSWER_MS, type HoldImage } from "./hold-image.ts";
import type { PlacementMap, Replica } from "./placement-map.ts";

const CALL_TIMEOUT_MS = HOLD_ANSWER_MS + 2_000;

export type RegionFillDeps = {
  readonly self: Replica;
  readonly map: Pick<PlacementMap, "ring">;
  readonly images: Pick<Images, "stored" | "graphOf">;
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly holdImage: Pick<HoldImage, "run">;
  readonly timers: Timers;
};

/**
 * Makes one region hold an image. Each blob goes to its first node on the ring that can be reached and does not refuse.
 * Resolves with true when all of it is durable there; with false when no such node is left, or `signal` aborts.
 */
export async function fillRegion(
  deps: RegionFillDeps,
  region: Region,
  request: HoldRequest,
  signal: AbortSignal,
): Promise<boolean> {
  const { self, map, images } = deps;
  const failed = new Set<NodeId>();
  const local = region === self.region ? await images.stored(request.blobs) : new Set<Digest>();
  // An index may have no blobs at all, and still some node has to confirm the manifest.
  const remaining = new Set(request.blobs.length > 0 ? request.blobs : [request.manifest]);

  while (remaining.size > 0) {
    const nodes = new Map(nodesIn(deps, region).filter(([node]) => !failed.has(node)));
    if (nodes.size === 0 || signal.aborted) return false;
    const shares = Map.groupBy(remaining.values().take(DIGESTS_ASKED_MAX), (digest) => {
      const preferred = [...(local.has(digest) ? [self.node] : []), ...map.ring.nodesFor(region, digest)];
      return [...preferred, ...nodes.keys()].find((node) => nodes.has(node));
    });
    const asking = [...nodes].map(async ([node, hold]) => {
      const share = shares.get(node);
      if (share === undefined) return;
      const asked = { ...request, blobs: share.filter((digest) => digest !== request.manifest) };
      try {
        const isHeld = await within(deps.timers, CALL_TIMEOUT_MS, async (limit) => await hold(asked, limit), signal);
        if (isHeld) for (const digest of share) remaining.delete(digest);
      } catch (cause) {
        if (cause instanceof InvariantError) throw cause;
        failed.add(node);
      }
    });
    await Promise.all(asking);
  }
  return true;
}

function nodesIn(
  { self, directory, holdImage }: RegionFillDeps,
  region: Region,
): readonly (readonly [NodeId, PeerCalls["hold"]])[] {
  const peers = directory
    .reachable()
    .filter(({ nodeInfo }) => nodeInfo.region === region)
    .map(({ nodeInfo, link }) => [nodeInfo.node, link.hold] as const);
  return region === self.region
    ? [[self.node, async (request, signal) => await holdImage.run(request, signal)], ...peers]
    : peers;
}
