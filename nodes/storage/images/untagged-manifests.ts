import type { Hlc } from "../../../shared/crdt/hlc.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { isImageMediaType } from "../../../shared/oci/media-types.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Store } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { liveLinks, servedAmong } from "./served-manifests.ts";

type ManifestPush = { readonly digest: Digest; readonly hlc: Hlc };

/** Scans the repository for untagged manifests that are neither a child nor an attachment of another. */
export async function untaggedManifests(store: Store, repo: RepositoryName): Promise<readonly ManifestPush[]> {
  const links = (await Array.fromAsync(liveLinks(store, repo))).flat();
  const inUse = new Set<string>();
  for await (const rows of store.groups(keys.TAGS_BY_MANIFEST.under(repo))) {
    for (const { key } of rows) inUse.add(keys.digestPart(key, 1));
  }
  if (links.every(({ digest }) => inUse.has(digest))) return [];

  const untagged: (ManifestPush & { readonly subject: string })[] = [];
  // A tagged image has no child, and its subject does not matter, so it need not be read.
  const toRead = links.filter(({ digest, mediaType }) => !inUse.has(digest) || !isImageMediaType(mediaType));
  for await (const batch of servedAmong(store, toRead)) {
    for (const { digest, hlc, manifest } of batch) {
      if (!inUse.has(digest)) untagged.push({ digest, hlc, subject: manifest?.subject?.digest ?? "" });
      if (manifest === undefined || manifest.kind === "image") continue;
      for (const child of [...manifest.children, ...manifest.others, ...manifest.external]) inUse.add(child.digest);
    }
  }
  const live = new Set<string>(links.map(({ digest }) => digest));
  return untagged.filter(({ digest, subject }) => !inUse.has(digest) && !live.has(subject));
}
