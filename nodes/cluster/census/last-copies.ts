import type { NodeId } from "../../../shared/cluster/identity.ts";
import { blobsIn } from "../../storage/images/images.ts";
import { Inventory, type InventoryDeps } from "../placement/inventory.ts";
import { IMAGES_LISTED_MAX, nameOf } from "./tally.ts";

export type LastCopies = {
  readonly count: number;
  /** The names of the first few such images, sorted. */
  readonly images: readonly string[];
  /** Members whose copies were not counted. */
  readonly unreachable: readonly NodeId[];
};

/** Finds the images with a blob that only `nodes` hold, among the nodes that can be reached. Reads every image. */
export async function findLastCopies(
  deps: InventoryDeps,
  nodes: readonly NodeId[],
  signal: AbortSignal,
  skipsCached: boolean,
): Promise<LastCopies> {
  const inventory = new Inventory(deps);
  const images: string[] = [];
  let count = 0;
  for await (const page of deps.images.all({ isFromRegisters: true })) {
    const holders = await inventory.holdersOf(blobsIn(page), signal);
    // A blob that no node reports may be on one of `nodes` that does not answer.
    const isAnyDown = inventory.unreachable.some((node) => nodes.includes(node));
    const atRisk = page.filter(
      ({ blobs, cachedAtMs }) =>
        !(skipsCached && cachedAtMs !== undefined) &&
        blobs
          .map(({ digest }) => holders(digest))
          .some((all) => (all.length > 0 || isAnyDown) && all.every(({ node }) => nodes.includes(node))),
    );
    count += atRisk.length;
    images.push(...atRisk.slice(0, IMAGES_LISTED_MAX - images.length).map(nameOf));
  }
  return { count, images: images.toSorted(), unreachable: inventory.unreachable };
}
