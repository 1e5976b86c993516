import type { Digest } from "../../../shared/oci/digest.ts";
import type { Store } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeBlob, decodeContent } from "../schema/rows.ts";

/** Manifests are read in small batches, because each may be several mebibytes. */
const MANIFEST_BATCH_SIZE = 32;

/** Returns the sizes of the locally stored blobs and manifests among `digests`. Batches its reads, and caches nothing. */
export async function storedSizes(
  store: Pick<Store, "getMany">,
  digests: readonly Digest[],
): Promise<ReadonlyMap<Digest, number>> {
  const sizes = new Map<Digest, number>();
  const read = async (
    batch: readonly Digest[],
    keyOf: (digest: Digest) => keys.Key,
    sizeIn: (row: Uint8Array) => number,
  ): Promise<void> => {
    const rows = await store.getMany(batch.map(keyOf));
    for (const [index, digest] of batch.entries()) {
      const row = rows[index];
      if (row !== undefined) sizes.set(digest, sizeIn(row));
    }
  };
  await read(digests, keys.BLOBS.row, (row) => decodeBlob(row).size);
  const rest = digests.filter((digest) => !sizes.has(digest));
  for (let at = 0; at < rest.length; at += MANIFEST_BATCH_SIZE) {
    await read(rest.slice(at, at + MANIFEST_BATCH_SIZE), keys.CONTENTS.row, (row) => decodeContent(row).bytes.length);
  }
  return sizes;
}
