import type { Node } from "../../nodes/node.ts";
import { type Digest, digestOf } from "../../shared/oci/digest.ts";
import { OCI_IMAGE_MANIFEST } from "../../shared/oci/media-types.ts";
import type { Reference, RepositoryName } from "../../shared/oci/reference.ts";

const { signal } = new AbortController();
const actor = "client";

/** The first of the `blobs` is the config. */
type Image = {
  readonly repo: RepositoryName;
  readonly reference: Reference;
  readonly blobs: readonly Uint8Array[];
  /** Declares the media types of a container image, which a scanner then reads. */
  readonly isRunnable?: boolean;
};

export async function pushImage(
  { operations }: Node,
  { repo, reference, blobs, isRunnable = false }: Image,
): Promise<Digest> {
  const descriptors = [];
  for (const blob of blobs) {
    const digest = digestOf(blob);
    await operations.pushBlob({ repo, digest, body: once(blob), actor }, signal);
    const declared =
      blob === blobs[0] ? "application/vnd.oci.image.config.v1+json" : "application/vnd.oci.image.layer.v1.tar";
    descriptors.push({ mediaType: isRunnable ? declared : "application/octet-stream", digest, size: blob.length });
  }
  const [config, ...layers] = descriptors;
  const bytes = Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_MANIFEST, config, layers }));
  const precondition = { oneOf: undefined, noneOf: undefined };
  const content = { bytes, contentType: undefined, tags: [] };
  await operations.pushManifest.run({ repo, reference, ...content, precondition, actor }, signal);
  return digestOf(bytes);
}

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
