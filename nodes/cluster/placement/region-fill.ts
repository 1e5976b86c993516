import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { DIGESTS_PER_CALL_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { HoldRequest } from "../../ports/peers.ts";
import type { Timers } from "../../ports/timers.ts";
import type { Images } from "../../storage/images/images.ts";
import { askPeer } from "../membership/ask-members.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { searchHolders } from "../membership/search-holders.ts";
import { withTimeout } from "../runtime/deadline.ts";
import { HOLD_LONG_POLL_MS, type HoldImage } from "./hold-image.ts";
import type { PlacementMap, Replica } from "./placement-map.ts";

const CALL_TIMEOUT_MS = HOLD_LONG_POLL_MS + 2_000;
/** Concurrent `hold` calls stay well below the stream limit of one connection, which other calls need too. */
const MANIFEST_CONCURRENCY = 16;

type Holder = ReachablePeer | "self";

export type RegionFillDeps = {
  readonly self: Replica;
  readonly map: Pick<PlacementMap, "ring">;
  readonly images: Pick<Images, "stored" | "graphOf">;
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly holdImage: Pick<HoldImage, "run">;
  readonly timers: Timers;
  /** Nodes that are known to have a blob. They are asked for it before those on the ring. */
  readonly holders?: ReadonlyMap<Digest, NodeId>;
};

/**
 * Makes a region store every requested manifest; all but the first are skipped if deleted meanwhile. Resolves with true
 * when everything is durable there; with false when no node is left to ask, or `signal` aborts.
 */
export async function fillRegion(
  deps: RegionFillDeps,
  region: Region,
  requests: readonly HoldRequest[],
  signal: AbortSignal,
): Promise<boolean> {
  const failed = new AbortController();
  const doneSignal = AbortSignal.any([signal, failed.signal]);
  await forEachConcurrently(requests, MANIFEST_CONCURRENCY, async (request) => {
    if (!(await holdInRegion(deps, region, { request, isOptional: request !== requests[0] }, doneSignal))) {
      failed.abort();
    }
  });
  return !failed.signal.aborted;
}

/** Makes a region store one manifest. Each blob goes to the first reachable node on the ring that accepts it. */
async function holdInRegion(
  deps: RegionFillDeps,
  region: Region,
  { request, isOptional }: { readonly request: HoldRequest; readonly isOptional: boolean },
  signal: AbortSignal,
): Promise<boolean> {
  const { self, map, images, holders } = deps;
  const failed = new Set<NodeId>();
  const local = region === self.region ? await images.stored(request.blobs) : new Set<Digest>();
  // An index may have no blobs at all, and still some node has to confirm the manifest.
  const remaining = new Set(request.blobs.length > 0 ? request.blobs : [request.manifest]);

  while (remaining.size > 0) {
    const nodes = new Map(nodesIn(deps, region).filter(([node]) => !failed.has(node)));
    if (nodes.size === 0 || signal.aborted) return false;
    const digestsByNode = Map.groupBy(remaining.values().take(DIGESTS_PER_CALL_MAX), (digest) => {
      const preferred = [local.has(digest) ? self.node : holders?.get(digest), ...map.ring.nodesFor(region, digest)];
      return [...preferred, ...nodes.keys()].find((node) => node !== undefined && nodes.has(node));
    });
    const calls = [...nodes].map(async ([node, peer]) => {
      const assigned = digestsByNode.get(node);
      if (assigned === undefined) return;
      const nodeRequest = { ...request, blobs: assigned.filter((digest) => digest !== request.manifest) };
      const isHeld = await holdAtNode(deps, peer, nodeRequest, signal);
      if (isHeld === undefined) failed.add(node);
      else if (isHeld) for (const digest of assigned) remaining.delete(digest);
    });
    await Promise.all(calls);
    if (remaining.size > 0 && isOptional && (await images.graphOf(request.repo).isDeleted(request.manifest))) break;
  }
  return true;
}

/** Returns a node for each of the blobs that the region has. Starts no transfer. */
export async function holdersIn(
  deps: RegionFillDeps,
  region: Region,
  digests: readonly Digest[],
  signal: AbortSignal,
): Promise<ReadonlyMap<Digest, NodeId>> {
  const { self, images, directory, timers } = deps;
  const local = region === self.region ? await images.stored(digests) : new Set<Digest>();
  const peers = directory.reachable().filter(({ nodeInfo }) => nodeInfo.region === region);
  const query = { peers, digests: digests.filter((digest) => !local.has(digest)), timeoutMs: CALL_TIMEOUT_MS };
  const { holders } = await searchHolders(timers, query, signal);
  const nodes = new Map(local.values().map((digest) => [digest, self.node]));
  for (const [digest, [{ member }]] of holders) nodes.set(digest, member.nodeInfo.node);
  return nodes;
}

function nodesIn({ self, directory }: RegionFillDeps, region: Region): readonly (readonly [NodeId, Holder])[] {
  const peers = directory.reachable().filter(({ nodeInfo }) => nodeInfo.region === region);
  const others = peers.map((peer) => [peer.nodeInfo.node, peer] as const);
  return region === self.region ? [[self.node, "self"], ...others] : others;
}

/** Returns `undefined` when the node refuses, fails or does not answer. */
async function holdAtNode(
  deps: RegionFillDeps,
  holder: Holder,
  request: HoldRequest,
  signal: AbortSignal,
): Promise<boolean | undefined> {
  if (holder !== "self") {
    const options = { timeoutMs: CALL_TIMEOUT_MS, signal };
    return (await askPeer(deps, holder, options, async (link, deadline) => await link.hold(request, deadline))).answer;
  }
  try {
    return await withTimeout(
      deps.timers,
      CALL_TIMEOUT_MS,
      async (deadline) => await deps.holdImage.run(request, deadline),
      signal,
    );
  } catch (cause) {
    if (cause instanceof InvariantError) throw cause;
    return undefined;
  }
}
