/**
 * Finds the manifests of a dump that need a walk through their parts. A walk reads rows all over the dump, and nearly
 * every manifest is *plain*, which three sequential scans show: it was pushed whole, and is an image whose blobs are all
 * in the backup, or an index of such images. A manifest that is not plain may still be complete.
 *
 * The sets keep fingerprints. Among a million blobs, they take one in a trillion missing blobs for a present one.
 */
import { decodeRegister } from "../../../shared/crdt/change.ts";
import { isFromUpstream, winnerOf } from "../../../shared/crdt/register.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { readManifest } from "../../../shared/oci/manifest.ts";
import { isIndexMediaType } from "../../../shared/oci/media-types.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { FingerprintSet } from "../gc/fingerprint-set.ts";
import { RepositoryGraph } from "../images/repository-graph.ts";
import type { Store } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeBlob, decodeContent } from "../schema/rows.ts";

export type ScannedView = Pick<Store, "get" | "rows" | "groups">;

export type UnprovenManifest = { readonly digest: Digest; readonly isCached: boolean };

/** `isWhole`: no version is cached or sparse. */
type Link = UnprovenManifest & { readonly mediaType: string; readonly isWhole: boolean };

/** Returns the manifests that are neither deleted nor plain. `lacking` are stored blobs that the backup does not have. */
export async function unprovenManifests(
  view: ScannedView,
  lacking: ReadonlySet<Digest>,
): Promise<ReadonlyMap<RepositoryName, readonly UnprovenManifest[]>> {
  const images = await imagesWithAll(view, await presentBlobs(view, lacking));
  const unproven = new Map<RepositoryName, UnprovenManifest[]>();
  for await (const { repo, links } of linksByRepository(view)) {
    const graph = new RepositoryGraph(view, repo);
    const plain = new Set<Digest>();
    for (const { digest, mediaType, isWhole } of links) if (isWhole && images.has(digest, mediaType)) plain.add(digest);
    for (const link of links) {
      if (plain.has(link.digest) || (await isIndexOf(graph, link, plain))) continue;
      unproven.getOrInsert(repo, []).push({ digest: link.digest, isCached: link.isCached });
    }
  }
  return unproven;
}

/** Leaves out a blob that any repository has deleted. */
async function presentBlobs(view: ScannedView, lacking: ReadonlySet<Digest>): Promise<FingerprintSet> {
  const deleted = new Set<Digest>();
  for await (const { key, value } of view.rows(keys.BLOB_REGISTERS.all)) {
    if (winnerOf(decodeRegister(value))?.value.kind !== "linked") deleted.add(keys.digestPart(key, 1));
  }
  const present = new FingerprintSet();
  for await (const rows of view.groups(keys.BLOBS.all)) {
    for (const { key, value } of rows) {
      const digest = keys.digestPart(key, 0);
      if (!deleted.has(digest) && (!lacking.has(digest) || decodeBlob(value).isInline)) present.add(digest);
    }
  }
  return present;
}

/** The scope of each is its media type, because a link of another type may read the same bytes differently. */
async function imagesWithAll(view: ScannedView, blobs: FingerprintSet): Promise<FingerprintSet> {
  const images = new FingerprintSet();
  for await (const rows of view.groups(keys.CONTENTS.all)) {
    for (const { key, value } of rows) {
      const { isComplete, mediaType, bytes } = decodeContent(value);
      const manifest = isComplete && !isIndexMediaType(mediaType) ? readManifest(bytes, mediaType) : undefined;
      if (manifest?.kind !== "image" || manifest.external.length > 0) continue;
      if (manifest.blobs.every(({ digest }) => blobs.has(digest))) images.add(keys.digestPart(key, 0), mediaType);
    }
  }
  return images;
}

async function* linksByRepository(view: ScannedView): AsyncGenerator<{ repo: RepositoryName; links: Link[] }, void> {
  let current: { repo: RepositoryName; links: Link[] } | undefined;
  for await (const rows of view.groups(keys.MANIFESTS.all)) {
    for (const { key, value } of rows) {
      const register = decodeRegister(value);
      const link = winnerOf(register)?.value;
      if (link?.kind !== "manifest") continue;
      const repo = keys.repositoryPart(key, 0);
      if (current?.repo !== repo) {
        if (current !== undefined) yield current;
        current = { repo, links: [] };
      }
      const isCached = register.versions.some(isFromUpstream);
      const isSparse = register.versions.some((one) => one.value.kind === "manifest" && one.value.absent !== undefined);
      const isWhole = !isCached && !isSparse;
      current.links.push({ digest: keys.digestPart(key, 1), mediaType: link.mediaType, isCached, isWhole });
    }
  }
  if (current !== undefined) yield current;
}

async function isIndexOf(graph: RepositoryGraph, link: Link, images: ReadonlySet<Digest>): Promise<boolean> {
  if (!link.isWhole || !isIndexMediaType(link.mediaType)) return false;
  const manifest = (await graph.linked(link.digest))?.manifest;
  if (manifest === undefined || manifest.others.length + manifest.external.length > 0) return false;
  return manifest.children.every(({ digest }) => images.has(digest));
}
