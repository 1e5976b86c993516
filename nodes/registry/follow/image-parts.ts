/** Selects the manifests and blobs of an image that a follow rule copies, and checks that all are stored. */
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { INDEX_DEPTH_MAX } from "../../../shared/limits.ts";
import { ATTESTED, isRunnable, type Platform } from "../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { type Manifest, readManifest } from "../../../shared/oci/manifest.ts";
import { bestFor } from "../../../shared/oci/platform-match.ts";
import { isHub, type UpstreamRepository } from "../../../shared/policy/sections/upstreams.ts";
import { EMPTY_JSON } from "../../../shared/security/content-kind.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import { isDeferred, platformUse } from "../../storage/images/platform-use.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

const CONCURRENCY = 4;

export type ImagePartsDeps = {
  readonly metadata: Pick<Metadata, "reader">;
  readonly blobs: Pick<Blobs, "readableSize" | "confirm">;
};

/** An image and the platforms of it to copy; `undefined` selects all platforms. */
export type Selection = { readonly digest: Digest; readonly platforms: readonly Platform[] | undefined };

/** Visits and returns each manifest once, because nested indexes that share children can have millions of paths. */
export async function walkManifests(
  { digest: top, platforms }: Selection,
  visit: (digest: Digest) => Promise<Manifest | undefined>,
): Promise<readonly Digest[]> {
  const visited = new Set([top]);
  const descend = async (digest: Digest, depth: number): Promise<void> => {
    if (depth > INDEX_DEPTH_MAX) throw new UpstreamError("invalid", `its indexes nest deeper than ${INDEX_DEPTH_MAX}`);
    const manifest = await visit(digest);
    if (manifest === undefined || manifest.children.length === 0) return;
    const children = [...new Set(childrenFor(manifest, platforms))].filter((child) => !visited.has(child));
    for (const child of children) visited.add(child);
    // Attestations come last. Placement counts them as in use, so they alone would make the index look resident.
    const platformImages = new Set(
      manifest.children.filter(({ platform }) => isRunnable(platform)).map((one) => one.digest),
    );
    const { images = [], others = [] } = Object.groupBy(children, (child) =>
      platformImages.has(child) ? "images" : "others",
    );
    for (const group of [images, others]) {
      await forEachConcurrently(group, CONCURRENCY, async (child) => await descend(child, depth + 1));
    }
  };
  await descend(top, 0);
  return [...visited];
}

export function blobsOf({ blobs, others }: Manifest, absent: readonly Digest[]): readonly Digest[] {
  return [...new Set([...blobs, ...others].map(({ digest }) => digest)).difference(new Set(absent))];
}

/**
 * Returns the image's manifests if all are stored with their blobs. An edge must store each blob itself. In a cluster
 * it is enough that the blob is verified and the image is marked as in use, so that placement keeps copies.
 */
export async function manifestsIfComplete(
  deps: ImagePartsDeps,
  { repo, rule }: UpstreamRepository,
  image: Selection,
  checkAgainst: "rows" | "files" = "rows",
): Promise<readonly Digest[] | undefined> {
  const { reader } = deps.metadata;
  const hasBlobs = async (digest: Digest, manifest: Manifest): Promise<boolean> => {
    const isUnused =
      digest === image.digest
        ? await isDeferred(reader, repo, digest)
        : manifest.kind === "image" && (await platformUse(reader, repo, digest)) === "idle";
    // Some clients never upload the empty blob.
    const blobs = blobsOf(manifest, await reader.absentParts(repo, digest)).filter((blob) => blob !== EMPTY_JSON);
    if ((await reader.unverifiedAmong(repo, blobs)).size > 0) return false;
    if (checkAgainst === "files") return (await deps.blobs.confirm(blobs)).size === blobs.length;
    for (const blob of isHub(rule) ? blobs : []) if ((await deps.blobs.readableSize(blob)) === undefined) return false;
    return !isUnused;
  };
  const incomplete: Digest[] = [];
  const manifests = await walkManifests(image, async (digest) => {
    const stored = await reader.manifest(repo, digest);
    const manifest = stored && readManifest(stored.bytes, stored.mediaType);
    if (manifest !== undefined && (await hasBlobs(digest, manifest))) return manifest;
    incomplete.push(digest);
    return undefined;
  });
  return incomplete.length === 0 ? manifests : undefined;
}

/** Selects each platform's best-matching entries, their attestations, and all entries without a platform. */
function childrenFor({ children }: Manifest, platforms: Selection["platforms"]): readonly Digest[] {
  if (platforms === undefined) return children.map(({ digest }) => digest);
  const picked = new Set<string>(platforms.flatMap((wanted) => bestFor(wanted, children)).map(({ digest }) => digest));
  const chosen = children.filter(({ digest, platform, annotations }) => {
    const image = isRunnable(platform) ? digest : annotations?.[ATTESTED];
    return image === undefined || picked.has(image);
  });
  return chosen.map(({ digest }) => digest);
}
