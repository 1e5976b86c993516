/**
 * Tracks which platforms of cached multi-platform images are in use. A manifest request does not show that, because
 * some clients read the manifests and configs of all platforms. A platform without a usage mark is *idle*: its blobs do
 * not count as parts of the index, so they are fetched only on a client's request.
 */
import { DEFERRED_IMAGES } from "../../../shared/crdt/deferred-images.ts";
import { grantsBlobs } from "../../../shared/crdt/upstream-verification.ts";
import { USED_PLATFORMS } from "../../../shared/crdt/used-platforms.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";

/** `read`: a client pulled one of its layers. `expected`: it replaces a used platform, or needs no usage record. */
export type PlatformUse = "read" | "expected" | "idle";

export async function platformUse(reader: MetadataReader, repo: RepositoryName, digest: Digest): Promise<PlatformUse> {
  const { versions } = await reader.document(USED_PLATFORMS, `${repo}@${digest}`);
  if (versions.some(({ value }) => value?.isRead === true)) return "read";
  // Release 0.2.0 wrote no marks, and fetched all blobs of every platform.
  const isExpected = versions.length > 0 || grantsBlobs(await reader.register({ kind: "manifest", repo, digest }));
  return isExpected ? "expected" : "idle";
}

/** Whether a cached image was requested only by HEAD, so its blobs are fetched on demand. A concurrent GET wins. */
export async function isDeferred(reader: MetadataReader, repo: RepositoryName, digest: Digest): Promise<boolean> {
  const { versions } = await reader.document(DEFERRED_IMAGES, `${repo}@${digest}`);
  const isMarked = versions.length > 0 && versions.every(({ value }) => value !== undefined);
  return isMarked && (await platformUse(reader, repo, digest)) === "idle";
}
