/** Finds the manifests of listed images, and the images that the registry does not have. */
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import type { ListedImage } from "../../../shared/crdt/in-use.ts";
import { winnerOf } from "../../../shared/crdt/register.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";

export const READ_CONCURRENCY = 8;

export type ResolvedImage = ListedImage & {
  /** The served ones among the running manifest and the tag's present one. */
  readonly manifests: readonly Digest[];
  /** What a new pod would not get. `reference` is `:TAG` or `@DIGEST`. */
  readonly missing?: { readonly reference: string; readonly isDeleted: boolean };
};

export async function resolveListed(
  reader: MetadataReader,
  images: readonly ListedImage[],
): Promise<readonly ResolvedImage[]> {
  const resolved: ResolvedImage[] = [];
  await forEachConcurrently([...images.entries()], READ_CONCURRENCY, async ([at, image]) => {
    resolved[at] = await resolve(reader, image);
  });
  return resolved;
}

async function resolve(reader: MetadataReader, image: ListedImage): Promise<ResolvedImage> {
  const { repo, tag, digest, index } = image;
  const target = tag === undefined ? undefined : (await reader.tag(repo, tag))?.digest;
  const manifests = target === undefined ? [] : [target];
  let missing: ResolvedImage["missing"];
  const linkOf = async (manifest: Digest) =>
    winnerOf(await reader.register({ kind: "manifest", repo, digest: manifest }))?.value.kind;
  // The gate refuses a platform whose signatures went with its index.
  if (index !== undefined && (await linkOf(index)) === "removed") missing = { reference: `@${index}`, isDeleted: true };
  if (digest !== undefined && digest !== target) {
    const link = await linkOf(digest);
    if (link === "manifest") manifests.unshift(digest);
    // A runtime may know an image by a digest from another registry. A new pod then pulls the tag.
    else if (link === "removed" || tag === undefined) {
      missing = { reference: `@${digest}`, isDeleted: link === "removed" };
    }
  }
  if (tag !== undefined && target === undefined) {
    const isDeleted = winnerOf(await reader.register({ kind: "tag", repo, tag }))?.value.kind === "removed";
    missing = { reference: `:${tag}`, isDeleted };
  }
  return { ...image, manifests, ...(missing === undefined ? {} : { missing }) };
}
