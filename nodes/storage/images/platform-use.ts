/**
 * Which platforms of cached indexes are in use. A request for a manifest does not show that, because some clients read those
 * of all platforms, and their configs. A platform without a mark is *idle*: its blobs are no parts of its index, so nothing
 * fetches them but a client.
 */
import { DEFERRED_IMAGES } from "../../../shared/crdt/deferred-images.ts";
import { grantsBlobs } from "../../../shared/crdt/upstream-proof.ts";
import { USED_PLATFORMS } from "../../../shared/crdt/used-platforms.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";

/** `read`: a client has read one of its own layers. `expected`: it replaces a platform in use, or needs no mark. */
export type PlatformUse = "read" | "expected" | "idle";

export async function platformUse(reader: MetadataReader, repo: RepositoryName, digest: Digest): Promise<PlatformUse> {
  const { versions } = await reader.document(USED_PLATFORMS, `${repo}@${digest}`);
  if (versions.some(({ value }) => value?.isRead === true)) return "read";
  // Release 0.2.0 has fetched every platform whole.
  const isExpected = versions.length > 0 || grantsBlobs(await reader.register({ kind: "manifest", repo, digest }));
  return isExpected ? "expected" : "idle";
}

/** Whether only a HEAD has asked for a cached image, so that nothing fetches its blobs but a client. A concurrent GET wins. */
export async function isDeferred(reader: MetadataReader, repo: RepositoryName, digest: Digest): Promise<boolean> {
  const { versions } = await reader.document(DEFERRED_IMAGES, `${repo}@${digest}`);
  const isMarked = versions.length > 0 && versions.every(({ value }) => value !== undefined);
  return isMarked && (await platformUse(reader, repo, digest)) === "idle";
}
