import type { NodeId } from "../../../shared/cluster/identity.ts";
import { blobsIn } from "../../storage/images/images.ts";
import type { SizedBlob } from "../../storage/images/repository-graph.ts";
import { Inventory, type InventoryDeps } from "../placement/inventory.ts";
import { type FindReadersDeps, findReaders } from "../transfer/find-readers.ts";
import type { CountDeps } from "./count-images.ts";
import { IMAGES_LISTED_MAX, nameOf } from "./tally.ts";

export type LastCopies = {
  readonly count: number;
  /** The names of the first few such images, sorted. */
  readonly images: readonly string[];
  /** Members whose copies were not counted. */
  readonly unreachable: readonly NodeId[];
};

/**
 * Finds the images with a blob that only `nodes` hold, among the nodes that can be reached, and that no other node can
 * read in a bucket. Reads every image.
 */
export async function findLastCopies(
  deps: InventoryDeps & FindReadersDeps & Pick<CountDeps, "reports">,
  nodes: readonly NodeId[],
  signal: AbortSignal,
  skipsCached: boolean,
): Promise<LastCopies> {
  const inventory = new Inventory(deps);
  const remaining = (await deps.reports(signal)).filter(({ node }) => !nodes.includes(node));
  const images: string[] = [];
  let count = 0;
  for await (const page of deps.images.all({ isFromRegisters: true })) {
    const holders = await inventory.holdersOf(blobsIn(page), signal);
    // A blob that no node reports may be on one of `nodes` that does not answer.
    const isAnyDown = inventory.unreachable.some((node) => nodes.includes(node));
    const isLast = (blob: SizedBlob): boolean => {
      const all = holders(blob.digest);
      return (all.length > 0 || isAnyDown) && all.every(({ node }) => nodes.includes(node));
    };
    const last = new Set(page.flatMap(({ blobs }) => blobs.filter(isLast).map(({ digest }) => digest)));
    const readers = await findReaders({ ...deps, onUndecided: inventory.markUndecided }, remaining, [...last], signal);
    const atRisk = page.filter(
      ({ blobs, cachedAtMs }) =>
        !(skipsCached && cachedAtMs !== undefined) &&
        blobs.some(({ digest }) => last.has(digest) && !readers.has(digest)),
    );
    count += atRisk.length;
    images.push(...atRisk.slice(0, IMAGES_LISTED_MAX - images.length).map(nameOf));
  }
  return { count, images: images.toSorted(), unreachable: inventory.unreachable };
}
