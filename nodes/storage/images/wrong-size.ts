import { isSupported } from "../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Manifest } from "../../../shared/oci/manifest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";

/** Describes the first descriptor whose size differs from the actual one, as stored here or given in `remoteBlobs`. */
export async function findWrongSize(
  reader: MetadataReader,
  repo: RepositoryName,
  manifest: Manifest,
  remoteBlobs?: ReadonlyMap<Digest, { readonly size: number }>,
): Promise<string | undefined> {
  if (manifest.kind === "opaque") return undefined;
  const descriptors = manifest.kind === "index" ? manifest.entries : [manifest.config, ...manifest.layers];
  for (const { digest, size } of descriptors.filter(isSupported)) {
    const child = manifest.kind === "index" ? await reader.manifestLink(repo, digest) : undefined;
    const actual = child?.size ?? (await reader.blobSize(digest)) ?? remoteBlobs?.get(digest)?.size ?? size;
    // Absent parts and foreign layers may be blobs of other repositories, which must not be revealed.
    if (actual === size || (child === undefined && !(await reader.linksBlob(repo, digest)))) continue;
    return `wrong size: the manifest says ${size} bytes instead of ${actual} for ${digest}`;
  }
  return undefined;
}
