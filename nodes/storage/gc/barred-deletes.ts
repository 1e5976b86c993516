/**
 * Finds the deleted blobs that are garbage although a manifest references them. Such a blob normally stays, so that its
 * image can be repaired. But a region that the policy bars from the repository (`never`) must not keep the blob, and
 * cannot evict it as a surplus copy either: a deleted blob has no replicas that could confirm the eviction.
 */
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";
import type { TableScan } from "../rows/table-scan.ts";
import * as keys from "../schema/keys.ts";
import { blobRegisterNames, uploadLinks } from "./tables.ts";

export type IsBarred = (repo: RepositoryName) => boolean;

export async function findBarredDeletes(
  tableScan: TableScan,
  reader: MetadataReader,
  isBarred: IsBarred,
): Promise<ReadonlySet<Digest>> {
  const found = new Set<Digest>();
  for await (const { repo, digest } of blobRegisterNames(tableScan)) {
    if (isBarred(repo) && (await isBarredDelete(reader, digest, isBarred))) found.add(digest);
  }
  if (found.size === 0) return found;
  // A blob that was uploaded after its sparse manifest is linked by its upload alone, and must stay.
  for await (const { repo, digest } of uploadLinks(tableScan)) {
    if (found.has(digest) && (await reader.linksBlob(repo, digest))) found.delete(digest);
  }
  return found;
}

/** Reports whether the blob is stored and referenced, but only in barred repositories that have deleted it. */
export async function isBarredDelete(reader: MetadataReader, digest: Digest, isBarred: IsBarred): Promise<boolean> {
  if ((await reader.blob(digest)) === undefined || (await reader.contentRow(digest)) !== undefined) return false;
  let isReferenced = false;
  for await (const { key } of reader.view.rows(keys.REFERENCES.under(digest))) {
    if (!isBarred(keys.repositoryPart(key, 1))) return false;
    isReferenced = true;
  }
  return isReferenced && (await reader.repositoryOfBlob(digest)) === undefined;
}
