/** Full-table iterators for garbage collection and purges. `TableScan` yields periodically to the event loop. */
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { SizedBlob } from "../images/repository-graph.ts";
import type { TableScan } from "../rows/table-scan.ts";
import * as keys from "../schema/keys.ts";
import { type BlobRow, type ContentRow, decodeBlob, decodeContent } from "../schema/rows.ts";

type RepoDigest = { readonly repo: RepositoryName; readonly digest: Digest };

export async function* storedBlobs(tableScan: TableScan): AsyncGenerator<SizedBlob & BlobRow, void> {
  for await (const page of storedBlobPages(tableScan, "")) yield* page;
}

/** Yields the blobs whose digests begin with `prefix`. */
export async function* storedBlobPages(
  tableScan: TableScan,
  prefix: string,
  pageRows?: number,
): AsyncGenerator<readonly (SizedBlob & BlobRow)[], void> {
  for await (const page of tableScan.pages(keys.blobsStartingWith(prefix), pageRows)) {
    yield page.map(({ key, value }) => ({ digest: keys.digestPart(key, 0), ...decodeBlob(value) }));
  }
}

/** Yields each stored manifest, including deleted ones whose bytes are not collected yet. */
export async function* storedManifests(tableScan: TableScan): AsyncGenerator<readonly [Digest, ContentRow], void> {
  for await (const page of tableScan.pages(keys.CONTENTS.all)) {
    for (const { key, value } of page) yield [keys.digestPart(key, 0), decodeContent(value)];
  }
}

/** Yields the digests that are in their grace period or in the trash. */
export async function* markedGarbage(tableScan: TableScan): AsyncGenerator<Digest, void> {
  for await (const page of tableScan.pages(keys.GARBAGE_MARKS.all)) {
    for (const { key } of page) yield keys.digestPart(key, 0);
  }
}

/** Yields the links of blobs that were uploaded or mounted at this node. These rows outlive a delete of the blob. */
export function uploadLinks(tableScan: TableScan): AsyncGenerator<RepoDigest, void> {
  return namesIn(tableScan, keys.BLOB_LINKS.all);
}

/** Yields the repository and digest of each manifest, including deleted ones. */
export function manifestNames(tableScan: TableScan): AsyncGenerator<RepoDigest, void> {
  return namesIn(tableScan, keys.MANIFESTS.all);
}

export function blobRegisterNames(tableScan: TableScan): AsyncGenerator<RepoDigest, void> {
  return namesIn(tableScan, keys.BLOB_REGISTERS.all);
}

async function* namesIn(tableScan: TableScan, span: keys.KeySpan): AsyncGenerator<RepoDigest, void> {
  for await (const page of tableScan.pages(span)) {
    for (const { key } of page) yield { repo: keys.repositoryPart(key, 0), digest: keys.digestPart(key, 1) };
  }
}
