/**
 * Finds *duplicates*: surplus copies of which a neighbour has another in the same bucket, so that evicting them makes no
 * pull slower. Of the nodes that hold a blob, the first on the ring keeps it. So a lazy region keeps one object too.
 */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { storedBlobs } from "../../storage/gc/tables.ts";
import type { SizedBlob } from "../../storage/images/repository-graph.ts";
import type { TableScan } from "../../storage/rows/table-scan.ts";
import { isInBucket } from "../bucket/small-blobs.ts";
import { Inventory } from "../placement/inventory.ts";
import { isProtected } from "./evict-copies.ts";
import type { GcDeps } from "./gc-deps.ts";
import { isLazyCopy, type SurplusCopy } from "./surplus.ts";

type Candidate = SizedBlob & { readonly earlierNodes: readonly NodeId[] };

/** Yields batches of the duplicates that no pin or lease protects. */
export async function* findDuplicates(
  deps: GcDeps,
  tableScan: TableScan,
  batchSize: number,
): AsyncGenerator<readonly SurplusCopy[]> {
  const { metadata, placement, bucketNeighbours } = deps;
  const { self } = metadata;
  const neighbours = new Set(bucketNeighbours.all().flatMap(({ node, isMember }) => (isMember ? node : [])));
  if (neighbours.size === 0) return;

  const others = deps.directory.reachable().flatMap(({ nodeInfo: { node } }) => (neighbours.has(node) ? [] : node));
  const inventory = new Inventory({ ...deps, self, images: placement.images }, others);
  const batch: Candidate[] = [];
  for await (const { digest, size } of storedBlobs(tableScan)) {
    if (!isInBucket({ size })) continue;
    const order = placement.map.ring.nodesFor(self.region, digest);
    const earlierNodes = order.slice(0, Math.max(0, order.indexOf(self.node))).filter((node) => neighbours.has(node));
    if (earlierNodes.length === 0 || !(await isLazyCopy(deps, { digest, size }))) continue;
    batch.push({ digest, size, earlierNodes });
    if (batch.length === batchSize) yield await withKeepers(deps, inventory, batch.splice(0));
  }
  if (batch.length > 0) yield await withKeepers(deps, inventory, batch);
}

async function withKeepers(
  deps: GcDeps,
  inventory: Inventory,
  candidates: readonly Candidate[],
): Promise<readonly SurplusCopy[]> {
  const { blobs, placement, workers } = deps;
  const digests = candidates.map(({ digest }) => digest);
  const holdersOf = await inventory.holdersOf(digests, workers.signal);
  const duplicates: SurplusCopy[] = [];
  for (const { digest, size, earlierNodes } of candidates) {
    const node = earlierNodes.find((one) => holdersOf(digest).some((holder) => holder.node === one));
    const replicas = await placement.map.replicasOf(digest);
    if (node === undefined || replicas.length === 0) continue;
    const keeper = { node, isReplica: replicas.some((replica) => replica.node === node) };
    const copy = { digest, size, reason: "duplicate", usedMs: await blobs.pins.lastUse(digest), keeper } as const;
    if (!(await isProtected(deps, copy))) duplicates.push(copy);
  }
  return duplicates;
}
