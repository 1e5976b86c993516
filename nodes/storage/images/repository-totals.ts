import { type Hlc, wallMsOf } from "../../../shared/crdt/hlc.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Store } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeTagRow } from "../schema/rows.ts";
import { servedManifests } from "./served-manifests.ts";

export type RepositoryTotal = {
  /** The declared sizes of the repository's manifests and their blobs, each digest once. */
  sizeBytes: number;
  /** The last write of a manifest or tag that is not deleted; 0 for none. */
  pushedMs: number;
};

/** Computes totals for the repositories from `first` to `last`, inclusive. Omits empty repositories. */
export async function readTotals(
  store: Store,
  first: RepositoryName,
  last: RepositoryName,
): Promise<ReadonlyMap<RepositoryName, Readonly<RepositoryTotal>>> {
  const totals = new Map<RepositoryName, RepositoryTotal>();
  const notePush = (repo: RepositoryName, hlc: Hlc): RepositoryTotal => {
    const total = totals.getOrInsert(repo, { sizeBytes: 0, pushedMs: 0 });
    total.pushedMs = Math.max(total.pushedMs, wallMsOf(hlc));
    return total;
  };

  const counted = new Set<string>();
  for await (const batch of servedManifests(store, first, last)) {
    for (const { repo, hlc, manifest, ...own } of batch) {
      if (!totals.has(repo)) counted.clear();
      const total = notePush(repo, hlc);
      for (const { digest, size } of [own, ...(manifest?.blobs ?? []), ...(manifest?.others ?? [])]) {
        if (!counted.has(digest)) total.sizeBytes += size;
        counted.add(digest);
      }
    }
  }

  const tags = { from: keys.TAGS.under(first).from, to: keys.TAGS.under(last).to };
  for await (const rows of store.groups(tags)) {
    for (const { key, value } of rows) {
      const { visible } = decodeTagRow(value);
      if (visible?.value.kind === "tag") notePush(keys.repositoryPart(key, 0), visible.hlc);
    }
  }
  return totals;
}
