/** Records which platforms of a cached image are in use, and so get copied. See `storage/images/platform-use.ts`. */
import { DEFERRED_IMAGES } from "../../../shared/crdt/deferred-images.ts";
import { isFromUpstream } from "../../../shared/crdt/register.ts";
import { USED_PLATFORMS } from "../../../shared/crdt/used-platforms.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { isImageMediaType } from "../../../shared/oci/media-types.ts";
import { formatManifestName } from "../../storage/images/images.ts";
import { isDeferred, platformUse } from "../../storage/images/platform-use.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";

/** Marks a cached platform image as pulled (`read`) or likely to be. A failed write is retried by the next pull. */
export async function markPlatform(
  metadata: Pick<Metadata, "reader" | "transact">,
  name: ManifestName,
  use: "read" | "expected",
): Promise<void> {
  const link = await metadata.reader.manifestLink(name.repo, name.digest);
  if (link === undefined || !isFromUpstream(link.version) || !isImageMediaType(link.mediaType)) return;
  const needsUpdate = async (reader: MetadataReader): Promise<boolean> =>
    ![use, "read"].includes(await platformUse(reader, name.repo, name.digest));
  if (!(await needsUpdate(metadata.reader))) return;
  try {
    await metadata.transact(link.version.author.actor, async (transaction) => {
      if (!(await needsUpdate(transaction))) return;
      await transaction.putDocument(USED_PLATFORMS, formatManifestName(name), { isRead: use === "read" });
    });
  } catch (cause) {
    if (!(cause instanceof RegistryError)) throw cause;
  }
}

/** Enables placement, which is deferred for an image that only a HEAD request cached. Returns false on failure. */
export async function endDeferral(
  metadata: Pick<Metadata, "reader" | "transact">,
  name: ManifestName,
): Promise<boolean> {
  if (!(await isDeferred(metadata.reader, name.repo, name.digest))) return true;
  const link = await metadata.reader.manifestLink(name.repo, name.digest);
  if (link === undefined) return false;
  try {
    await metadata.transact(link.version.author.actor, async (transaction) => {
      if (!(await isDeferred(transaction, name.repo, name.digest))) return;
      await transaction.deleteDocument(DEFERRED_IMAGES, formatManifestName(name));
    });
    return true;
  } catch (cause) {
    if (!(cause instanceof RegistryError)) throw cause;
    return false;
  }
}
