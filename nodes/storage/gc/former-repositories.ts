/**
 * Traces unreferenced blobs to the repositories in which they were uploaded, deleted, or part of a deleted manifest. A
 * leaving node needs that to hand a blob only to regions that the policy allows.
 */
import type { Digest } from "../../../shared/oci/digest.ts";
import { readManifest } from "../../../shared/oci/manifest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { lastLink } from "../images/deletions.ts";
import { RepositoryGraph } from "../images/repository-graph.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";
import type { TableScan } from "../rows/table-scan.ts";
import * as keys from "../schema/keys.ts";
import { manifestNames, uploadLinks } from "./tables.ts";

/** Maps a blob with no known repository to an empty set. Scans whole tables, so callers should batch blobs. */
export async function formerRepositories(
  tableScan: TableScan,
  reader: MetadataReader,
  blobs: readonly Digest[],
): Promise<ReadonlyMap<Digest, ReadonlySet<RepositoryName>>> {
  const found = new Map(blobs.map((blob) => [blob, new Set<RepositoryName>()]));
  for (const [blob, repos] of found) {
    await tableScan.each(keys.REFERENCES.under(blob), ({ key }) => repos.add(keys.repositoryPart(key, 1)));
  }
  for await (const { repo, digest } of uploadLinks(tableScan)) found.get(digest)?.add(repo);
  for await (const { repo, digest } of manifestNames(tableScan)) {
    if ((await reader.manifestLink(repo, digest)) !== undefined) continue;
    const content = await reader.contentRow(digest);
    if (content === undefined) continue;
    const link = await lastLink(reader, { repo, digest });
    const manifest = readManifest(content.bytes, link?.mediaType ?? content.mediaType);
    const parts = await new RepositoryGraph(reader.view, repo).directPartsOf({ manifest, absent: link?.absent ?? [] });
    for (const part of parts) found.get(part.digest)?.add(repo);
  }
  return found;
}
