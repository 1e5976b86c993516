/**
 * Release 0.6.0 adopts every object below its prefix, also those of a second cluster, and then collects them as garbage.
 * This drops the rows of such objects, which makes them unknown again. The objects stay.
 */
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Metadata } from "../metadata/metadata.ts";
import type { TableScan } from "../rows/table-scan.ts";
import { FingerprintSet } from "./fingerprint-set.ts";
import { referencedBy } from "./references.ts";
import { storedBlobs, storedManifests, uploadLinks } from "./tables.ts";

/** An object is this cluster's if a client has uploaded it, or a manifest names it, even a deleted one. */
export async function dropUnknownRows(
  tableScan: TableScan,
  { metadata }: { readonly metadata: Metadata },
): Promise<void> {
  const known = new FingerprintSet();
  for await (const { digest } of uploadLinks(tableScan)) known.add(digest);
  for await (const [digest, content] of storedManifests(tableScan)) {
    for (const part of [digest, ...referencedBy(content, true)]) known.add(part);
  }
  for await (const { digest, isInline } of storedBlobs(tableScan)) {
    if (!isInline && !known.has(digest)) await dropRow(metadata, digest);
  }
}

async function dropRow(metadata: Metadata, digest: Digest): Promise<void> {
  await metadata.transact(metadata.self.node, async (transaction) => {
    // It may have been pushed since the scan.
    if ((await transaction.repositoryOfBlob(digest)) !== undefined) return;
    transaction.removeBlob(digest);
    transaction.forgetRemovedBlob(digest);
  });
}
