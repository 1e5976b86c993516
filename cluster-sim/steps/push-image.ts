import type { Node } from "../../nodes/node.ts";
import { type Digest, digestOf } from "../../shared/oci/digest.ts";
import { OCI_IMAGE_MANIFEST } from "../../shared/oci/media-types.ts";
import type { Reference, RepositoryName } from "../../shared/oci/reference.ts";

const { signal } = new AbortController();
const actor = "client";

/** The first of the `blobs` is the config. */
type Image = { readonly repo: RepositoryName; readonly reference: Reference; readonly blobs: readonly Uint8Array[] };

export async function pushImage({ operations }: Node, { repo, reference, blobs }: Image): Promise<Digest> {
  const descriptors = [];
  for (const blob of blobs) {
    const digest = digestOf(blob);
    await operations.pushBlob({ repo, digest, body: once(blob), actor }, signal);
    descriptors.push({ mediaType: "application/octet-stream", digest, size: blob.length });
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
