import type { AffectedImageJson } from "../../../../shared/api/vulnerabilities.ts";
import { formatPlatform, type Platform } from "../../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../../../shared/oci/reference.ts";
import type { ScanReader } from "../../../cluster/scanning/scan-reader.ts";
import type { MetadataReader } from "../../../storage/reader/metadata-reader.ts";

type ImageNames = Pick<AffectedImageJson, "name" | "digest" | "tags" | "platform" | "indexes">;

/** Returns the names by which users know a scanned platform manifest: its tags, and its parent indexes with theirs. */
export async function imageNames(reader: MetadataReader, images: ScanReader, digest: Digest): Promise<ImageNames> {
  const { repo } = images;
  const indexes: ImageNames["indexes"] = [];
  let platform: Platform | undefined;
  const visited = new Set([digest]);
  for (const next of visited) {
    for await (const parent of images.indexesOf(next)) visited.add(parent);
    const manifest = next === digest ? undefined : await images.manifest(next);
    if (manifest?.kind !== "index") continue;
    platform ??= manifest.entries.find((entry) => entry.digest === digest)?.platform;
    indexes.push({ digest: next, tags: await winningTags(reader, repo, next) });
  }
  return {
    name: repo,
    digest,
    tags: await winningTags(reader, repo, digest),
    ...(platform === undefined ? {} : { platform: formatPlatform(platform) }),
    indexes,
  };
}

/** Returns the tags that resolve to the manifest, omitting those where a concurrent write of the tag has won. */
export async function winningTags(reader: MetadataReader, repo: RepositoryName, digest: Digest): Promise<Tag[]> {
  const tags: Tag[] = [];
  for (const tag of await reader.tagsAt(repo, digest)) {
    if ((await reader.tag(repo, tag))?.digest === digest) tags.push(tag);
  }
  return tags;
}
