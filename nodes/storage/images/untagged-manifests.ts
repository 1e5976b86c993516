import type { Hlc } from "../../../shared/crdt/hlc.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Store } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { servedManifests } from "./served-manifests.ts";

type ManifestPush = { readonly digest: Digest; readonly hlc: Hlc };

/** Scans the repository for untagged manifests that are neither a child nor an attachment of another. */
export async function untaggedManifests(store: Store, repo: RepositoryName): Promise<readonly ManifestPush[]> {
  const all = new Map<string, ManifestPush & { readonly subject: string }>();
  const inUse = new Set<string>();
  for await (const batch of servedManifests(store, repo)) {
    for (const { digest, hlc, manifest } of batch) {
      all.set(digest, { digest, hlc, subject: manifest?.subject?.digest ?? "" });
      if (manifest === undefined || manifest.kind === "image") continue;
      for (const child of [...manifest.children, ...manifest.others, ...manifest.external]) inUse.add(child.digest);
    }
  }
  for await (const rows of store.groups(keys.TAGS_BY_MANIFEST.under(repo))) {
    for (const { key } of rows) inUse.add(keys.digestPart(key, 1));
  }
  return [...all.values()].filter(({ digest, subject }) => !inUse.has(digest) && !all.has(subject));
}
