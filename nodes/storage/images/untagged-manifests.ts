import type { Hlc } from "../../../shared/crdt/hlc.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Store } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { servedManifests } from "./served-manifests.ts";

type Pushed = { readonly digest: Digest; readonly hlc: Hlc };

/** Returns the manifests that have no tag, and are neither listed by another nor attached to one. Reads them all. */
export async function untaggedManifests(store: Store, repo: RepositoryName): Promise<readonly Pushed[]> {
  const all = new Map<string, Pushed & { readonly subject: string }>();
  const reached = new Set<string>();
  for await (const batch of servedManifests(store, repo)) {
    for (const { digest, hlc, manifest } of batch) {
      all.set(digest, { digest, hlc, subject: manifest?.subject?.digest ?? "" });
      if (manifest === undefined || manifest.kind === "image") continue;
      for (const child of [...manifest.children, ...manifest.others, ...manifest.external]) reached.add(child.digest);
    }
  }
  for await (const rows of store.groups(keys.TAGS_BY_MANIFEST.under(repo))) {
    for (const { key } of rows) reached.add(keys.digestPart(key, 1));
  }
  return [...all.values()].filter(({ digest, subject }) => !reached.has(digest) && !all.has(subject));
}
