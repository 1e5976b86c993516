/**
 * Tells which blobs are needed without the mark phase of garbage collection, for counts. The `REFERENCES` table shows
 * nearly all of them. The rest are *unindexed* parts: those of sparse, incomplete or unknown manifests, and foreign layers.
 */
import { winnerOf } from "../../../shared/crdt/register.ts";
import { absentPartsOf } from "../../../shared/crdt/sparse.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { readManifest } from "../../../shared/oci/manifest.ts";
import type { ManifestName } from "../images/repository-graph.ts";
import { MetadataReader } from "../reader/metadata-reader.ts";
import type { TableScan } from "../rows/table-scan.ts";
import type { Store } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import type { ContentRow } from "../schema/rows.ts";
import { eachLiveManifest } from "./live-manifests.ts";
import { referencedBy } from "./references.ts";
import { storedManifests } from "./tables.ts";

const PAGE_ROWS = 256;

/** Returns the digests that a manifest keeps from collection, and those of them that are unindexed. */
export async function partsKeptBy(
  store: Store,
  { repo, digest }: ManifestName,
): Promise<{ readonly all: readonly Digest[]; readonly unindexed: readonly Digest[] }> {
  const reader = new MetadataReader(store);
  const link = await reader.register({ kind: "manifest", repo, digest });
  const content = winnerOf(link)?.value.kind === "manifest" ? await reader.contentRow(digest) : undefined;
  if (content === undefined) return { all: [], unindexed: [] };
  const all = referencedBy(content, true);
  // A cached index is sparse, but its children are no blobs.
  const children = new Set(readManifest(content.bytes, content.mediaType)?.children.map((child) => child.digest));
  const candidates = isIndexed(content) ? absentPartsOf(link) : all;
  return { all, unindexed: candidates.filter((part) => !children.has(part)) };
}

/** Reads every manifest, and returns those that may have unindexed parts. */
export async function findUnindexed(tableScan: TableScan): Promise<readonly ManifestName[]> {
  const irregular = new Set<Digest>();
  for await (const [digest, content] of storedManifests(tableScan)) if (!isIndexed(content)) irregular.add(digest);
  const names: ManifestName[] = [];
  await eachLiveManifest(tableScan, (repo, digest, absent) => {
    if (absent.length > 0 || irregular.has(digest)) names.push({ repo, digest });
  });
  return names;
}

/** Returns those of `sorted` that a manifest references. Skips the other references to a base layer. */
export async function referencedAmong(store: Store, sorted: readonly Digest[]): Promise<ReadonlySet<string>> {
  const [first, last] = [sorted[0], sorted.at(-1)];
  const referenced = new Set<string>();
  if (first === undefined || last === undefined) return referenced;
  const { to } = keys.REFERENCES.under(last);
  for (let { from } = keys.REFERENCES.under(first); from < to;) {
    const rows = (await Array.fromAsync(store.groups({ from, to }, { limit: PAGE_ROWS }))).flat();
    for (const { key } of rows) {
      const [part = "", , manifest] = keys.partsOf(key);
      // An explicitly linked blob is indexed as referencing itself.
      if (part !== manifest) referenced.add(part);
    }
    const end = rows[PAGE_ROWS - 1]?.key;
    if (end === undefined) break;
    const [part = ""] = keys.partsOf(end);
    from = referenced.has(part) ? keys.REFERENCES.under(part).to : keys.justAfter(keys.keyOf(end));
  }
  return referenced;
}

function isIndexed({ bytes, mediaType, isComplete }: ContentRow): boolean {
  const manifest = isComplete ? readManifest(bytes, mediaType) : undefined;
  return manifest !== undefined && manifest.kind !== "opaque" && manifest.external.length === 0;
}
