/** Finds the platforms that clients pulled, and the blobs that these platforms need of another image. */
import { ATTESTED, type Descriptor, formatPlatform, isRunnable } from "../../../shared/oci/descriptor.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import { isIndexMediaType } from "../../../shared/oci/media-types.ts";
import { normalized } from "../../../shared/oci/platform-match.ts";
import type { ImageRoot, RepositoryGraph } from "../../storage/images/repository-graph.ts";

const PLATFORM_LENGTH_MAX = 64;

/** What clients have read from one repository. */
export type Reads = { readonly manifests: Set<Digest>; readonly blobs: Set<string>; atMs: number };
type PulledImage = { readonly root: ImageRoot; readonly platforms: readonly string[] };

/** Reading only an index or an attachment, as a signature check does, pulls no image. */
export async function pulledImages(graph: RepositoryGraph, { manifests, blobs }: Reads): Promise<PulledImage[]> {
  const roots = new Map<Digest, ImageRoot>();
  const layers = new Map<string, readonly string[]>();
  for (const digest of manifests) {
    const manifest = (await graph.linked(digest))?.manifest;
    if (manifest?.kind !== "image" || (await graph.subjectsOf(digest)).length > 0) continue;
    layers.set(
      digest,
      manifest.layers.map((layer) => layer.digest),
    );
    for (const root of await graph.rootsOf(digest)) roots.set(root.digest, root);
  }
  return await Array.fromAsync(roots.values(), async (root) => {
    const read = (await entriesBelow(graph, root.digest)).filter(
      (entry) => layers.has(entry.digest) && nameOf(entry) !== undefined,
    );
    // Some clients read the manifests of all platforms. A layer that only one platform has shows which they pulled.
    const uses = Map.groupBy(
      read.flatMap(({ digest }) => layers.get(digest) ?? []),
      (layer) => layer,
    );
    const proven = read.filter(({ digest }) =>
      (layers.get(digest) ?? []).some((layer) => blobs.has(layer) && uses.get(layer)?.length === 1),
    );
    return { root, platforms: (proven.length > 0 ? proven : read).flatMap((entry) => nameOf(entry) ?? []) };
  });
}

/** Returns the digests in an image and its attachments, without those of other platforms. With no `platforms`, all. */
export async function partsFor(
  graph: RepositoryGraph,
  root: Digest,
  platforms: readonly string[],
): Promise<Set<Digest>> {
  const isWanted = (name: string | undefined): boolean =>
    name === undefined || platforms.length === 0 || platforms.includes(name);
  const parts = new Set([root]);
  for (const digest of parts) {
    const linked = await graph.linked(digest);
    if (linked === undefined) continue;
    const entries = linked.manifest?.kind === "index" ? linked.manifest.entries : [];
    const wanted = new Set<string>(entries.filter((entry) => isWanted(nameOf(entry))).map((entry) => entry.digest));
    for (const entry of entries) {
      if (!wanted.has(entry.annotations?.[ATTESTED] ?? entry.digest)) wanted.delete(entry.digest);
    }
    for (const part of await graph.directPartsOf(linked)) {
      if (entries.length === 0 || wanted.has(part.digest)) parts.add(part.digest);
    }
    for (const attachment of await graph.attachmentsOf(digest)) parts.add(attachment);
  }
  return parts;
}

/** Returns the entries of an index, and of the indexes nested in it. */
async function entriesBelow(graph: RepositoryGraph, root: Digest): Promise<readonly Descriptor[]> {
  const entries: Descriptor[] = [];
  const indexes = new Set([root]);
  for (const digest of indexes) {
    const manifest = (await graph.linked(digest))?.manifest;
    for (const entry of manifest?.kind === "index" ? manifest.entries : []) {
      entries.push(entry);
      if (isIndexMediaType(entry.mediaType) && isDigest(entry.digest)) indexes.add(entry.digest);
    }
  }
  return entries;
}

function nameOf({ platform }: Descriptor): string | undefined {
  return isRunnable(platform) ? formatPlatform(normalized(platform)).slice(0, PLATFORM_LENGTH_MAX) : undefined;
}
