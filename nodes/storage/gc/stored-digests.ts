import type { TableScan } from "../rows/table-scan.ts";
import type { FingerprintSet } from "./fingerprint-set.ts";
import { referencedBy } from "./references.ts";
import { storedBlobs, storedManifests } from "./tables.ts";

/** Adds every stored blob and manifest, deleted or not, and all that those manifests name. Returns the stored bytes. */
export async function addStoredDigests(tableScan: TableScan, digests: FingerprintSet): Promise<number> {
  let bytes = 0;
  // Blobs come first: one that is evicted before the scan reaches it is still found through its manifest.
  for await (const { digest, size } of storedBlobs(tableScan)) {
    digests.add(digest);
    bytes += size;
  }
  for await (const [digest, content] of storedManifests(tableScan)) {
    for (const part of [digest, ...referencedBy(content, true)]) digests.add(part);
    bytes += content.bytes.length;
  }
  return bytes;
}
