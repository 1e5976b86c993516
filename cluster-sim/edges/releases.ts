/** The images of the scenario `edges`, and what clients do with them. */
import type { Node } from "../../nodes/node.ts";
import { type Digest, digestOf } from "../../shared/oci/digest.ts";
import {
  parseReference,
  parseRepositoryName,
  parseTag,
  type RepositoryName,
  type Tag,
} from "../../shared/oci/reference.ts";
import type { EdgePlan, EdgeStep, HubWrite } from "../model/edge-plan.ts";
import { type Image, imageOf, imageWith, indexOf, manifestsIn, signatureOf, withGzipLayer } from "../model/images.ts";

const { signal } = new AbortController();
const actor = "client";

/** A signature is a referrer, or has cosign's tag. */
export type Release = { readonly image: Image; readonly signature: Image; readonly signatureTag: Tag | undefined };

/** Releases share layers, but no manifest. */
export function releaseOf(plan: EdgePlan, number: number): Release {
  const first = 4 * number;
  const size = number % 5 === 2 ? "large" : "small";
  const plain = number % 7 === 3 ? indexOf(first, Number.POSITIVE_INFINITY) : imageOf(first, size);
  const image = plan.deltaFaults === undefined ? plain : withGzipLayer(plain);
  if (number % 3 !== 1) return { image, signature: signatureOf(image), signatureTag: undefined };
  return {
    image,
    signature: imageOf(first + 2, "small"),
    signatureTag: parseTag(`${image.digest.replace(":", "-")}.sig`),
  };
}

export async function write(node: Node, kind: HubWrite, step: EdgeStep, release: Release): Promise<void> {
  const { rollbackTag, deleteManifest } = node.operations;
  const [repo, tag] = [parseRepositoryName(step.repo), parseTag(step.tag)];
  const { image, signature, signatureTag } = release;
  switch (kind) {
    case "push":
      return await push(node, repo, image, tag);
    case "promote":
      return await putManifest(node, repo, image, tag);
    case "push-untagged":
      return await push(node, repo, image);
    case "push-signed":
      await push(node, repo, image);
      await push(node, repo, signature, signatureTag);
      return await putManifest(node, repo, image, tag);
    case "sign":
      return await push(node, repo, signature, signatureTag);
    case "rollback":
      await rollbackTag({ repo, tag, to: undefined, actor }, signal);
      return;
    case "delete-tag":
    case "delete-image":
      await deleteManifest({ repo, reference: parseReference(kind === "delete-tag" ? tag : image.digest), actor });
  }
}

/** Reads all manifests and layers of an image. */
export async function pull({ operations }: Node, repo: RepositoryName, name: string): Promise<Digest> {
  const { digest } = await operations.pullManifest.run(repo, parseReference(name));
  for (const manifest of manifestsIn(imageWith(digest))) {
    await operations.pullManifest.run(repo, parseReference(manifest.digest));
    for (const bytes of manifest.blobs) {
      const blob = await operations.pullBlob.run(repo, digestOf(bytes), signal);
      try {
        const chunks = await Array.fromAsync(blob.read({ start: 0, end: blob.size }, signal), (one) =>
          Buffer.from(one),
        );
        if (!Buffer.concat(chunks).equals(bytes)) throw new Error(`a layer of ${manifest.name} has wrong bytes`);
      } finally {
        await blob.close();
      }
    }
  }
  return digest;
}

async function push(node: Node, repo: RepositoryName, image: Image, tag?: Tag): Promise<void> {
  const { pushBlob } = node.operations;
  for (const child of image.children) await push(node, repo, child);
  for (const blob of image.blobs) await pushBlob({ repo, digest: digestOf(blob), body: once(blob), actor }, signal);
  await putManifest(node, repo, image, tag);
}

async function putManifest(node: Node, repo: RepositoryName, image: Image, tag: Tag | undefined): Promise<void> {
  const { pushManifest } = node.operations;
  const name = { repo, reference: parseReference(tag ?? image.digest), tags: [] };
  const precondition = { oneOf: undefined, noneOf: undefined };
  await pushManifest.run({ ...name, bytes: image.bytes, contentType: undefined, precondition, actor }, signal);
}

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
