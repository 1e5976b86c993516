import type { NodeId } from "../../../shared/cluster/identity.ts";
import { blobsIn } from "../../storage/images/images.ts";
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
  const reports = await deps.reports(signal);
  const readersDeps = { ...deps, onUndecided: inventory.markUndecided };
  const isGoing = (node: NodeId): boolean => nodes.includes(node);
  const images: string[] = [];
  let count = 0;
  for await (const page of deps.images.all({ isFromRegisters: true })) {
    const holders = await inventory.holdersOf(blobsIn(page), signal);
    // A blob that no node reports may be on one of `nodes` that does not answer.
    const isAnyDown = inventory.unreachable.some(isGoing);
    const unkept = blobsIn(page).filter((digest) => holders(digest).every(({ node }) => isGoing(node)));
    const readers = await findReaders(readersDeps, reports, unkept, signal);
    const last = new Set(
      unkept.filter((digest) => {
        const serving = [...holders(digest).map(({ node }) => node), ...(readers.get(digest) ?? [])];
        return (serving.length > 0 || isAnyDown) && serving.every(isGoing);
      }),
    );
    const atRisk = page.filter(
      ({ blobs, cachedAtMs }) =>
        !(skipsCached && cachedAtMs !== undefined) && blobs.some(({ digest }) => last.has(digest)),
    );
    count += atRisk.length;
    images.push(...atRisk.slice(0, IMAGES_LISTED_MAX - images.length).map(nameOf));
  }
  return { count, images: images.toSorted(), unreachable: inventory.unreachable };
}
