import type { Digest } from "../../../shared/oci/digest.ts";
import { readManifest } from "../../../shared/oci/manifest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Scanner } from "../gc/scanner.ts";
import { manifestNames, uploadLinks } from "../gc/tables.ts";
import type { MetadataReader } from "../metadata/metadata-reader.ts";
import * as keys from "../schema/keys.ts";
import { lastLink } from "./deletions.ts";
import { RepositoryGraph } from "./repository-graph.ts";

/**
 * Returns the repositories that unreferenced blobs came from: they were uploaded there, deleted there, or part of a
 * deleted manifest. None for a blob of which this node has no trace. Reads whole tables, so ask about many at once.
 */
export async function formerRepositories(
  scanner: Scanner,
  reader: MetadataReader,
  blobs: readonly Digest[],
): Promise<ReadonlyMap<Digest, ReadonlySet<RepositoryName>>> {
  const found = new Map(blobs.map((blob) => [blob, new Set<RepositoryName>()]));
  for (const [blob, repos] of found) {
    await scanner.each(keys.manifestsNaming(blob), ({ key }) => repos.add(keys.repositoryPart(key, 1)));
  }
  for await (const { repo, digest } of uploadLinks(scanner)) found.get(digest)?.add(repo);
  for await (const { repo, digest } of manifestNames(scanner)) {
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
