/** Finds what is attached to an image: signatures, SBOMs and attestations, as referrers or under cosign's tags. */
import { COSIGN_SUFFIXES, isDigestTag } from "../../../shared/oci/cosign-tags.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Tag } from "../../../shared/oci/reference.ts";
import type { ManifestContent } from "../../platform/registry-client/content.ts";
import { listReferrers, type Repository, referrersTag } from "../../platform/registry-client/referrers.ts";
import { byTag } from "../../platform/registry-client/registry-client.ts";
import { forEachAbortable } from "../concurrently.ts";
import type { ImageReader } from "../images/image.ts";
import { closureOf, manifestIn } from "../images/transfer.ts";
import { EXIT, ignoreErrors } from "../terminal/cli-error.ts";

export type AttachmentRef = { readonly digest: Digest; readonly tag?: Tag };

/** Whether a `sha256-…` tag is a referrers index. Mirroring tools use such tags too, for indexes without subjects. */
export async function isReferrersList(tag: Tag, image: ImageReader, signal: AbortSignal): Promise<boolean> {
  const { kind, children } = manifestIn(image.root);
  if (!isDigestTag(tag) || kind !== "index" || tag === referrersTag(image.root.digest)) {
    return false;
  }
  for (const child of children) {
    if (child.platform !== undefined) return false;
    const content = await ignoreErrors([EXIT.notFound], image.manifest(child, signal));
    if (content !== undefined && manifestIn(content).subject === undefined) return false;
  }
  return true;
}

/** Returns the attachments of the image and of each of its platforms, but not those of the attachments. */
export async function attachmentsOf(
  source: Repository,
  image: ImageReader,
  findTag: (tag: Tag) => Promise<ManifestContent | undefined>,
  signal: AbortSignal,
): Promise<readonly AttachmentRef[]> {
  const attachments: AttachmentRef[] = [];
  await forEachAbortable((await closureOf(image, signal)).manifests, signal, async ({ digest: subject }, abort) => {
    for (const digest of await listReferrers(source, subject, findTag, abort)) attachments.push({ digest });
    for (const tag of COSIGN_SUFFIXES.map((suffix) => referrersTag(subject, suffix))) {
      const found = await source.client.find(source.repo, byTag(tag), abort, "read");
      if (found !== undefined) attachments.push({ digest: found.digest, tag });
    }
  });
  return attachments;
}
