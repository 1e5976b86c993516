/** The registers of a repository that retention needs, found without reading its tombstones. */
import { decodeRegister } from "../../../shared/crdt/change.ts";
import type { Register } from "../../../shared/crdt/register.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { MetadataReader } from "../reader/metadata-reader.ts";
import { fromIndex, isVisibleTag, removedTagsIn } from "../registers/non-deleted-index.ts";
import type { Row, Store } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeNumber } from "../schema/rows.ts";

const PAGE_ROWS = 256;

type Links = AsyncIterable<{ readonly digest: Digest; readonly register: Register }>;

export type NonDeletedRows = {
  readonly links: Links;
  /** Includes the removed tags that these manifests had, except for those in `withUnknownTags`. */
  readonly tags: AsyncIterable<Row>;
  readonly withUnknownTags: ReadonlySet<Digest>;
  readonly lastDeleteMs: number;
};

/** Returns `undefined` if the repository has no tombstones, or the index is incomplete or differs from the counters. */
export async function readNonDeletedRows(store: Store, repo: RepositoryName): Promise<NonDeletedRows | undefined> {
  if ((await store.get(keys.LAST_DELETES.row(repo))) === undefined) return undefined;
  return await fromIndex(store, async () => {
    const counted = await new MetadataReader(store).repositoryRow(repo);
    // Tags are read first: a tag that is removed between the two scans is then listed in its manifest's row.
    const tags = (await Array.fromAsync(store.groups(keys.NON_DELETED_TAGS.under(repo)))).flat();
    const manifests = (await Array.fromAsync(store.groups(keys.NON_DELETED_MANIFESTS.under(repo)))).flat();
    const lastDelete = await store.get(keys.LAST_DELETES.row(repo));
    const shown = tags.filter(({ value }) => isVisibleTag(value)).length;
    if (lastDelete === undefined || shown !== counted.tags || manifests.length !== counted.manifests) return undefined;

    const removed = manifests.flatMap(({ value }) => removedTagsIn(value) ?? []);
    const names = new Set([...tags.map(({ key }) => keys.tagPart(key, 1)), ...removed]);
    const tagKeys = [...names].toSorted().map((tag) => keys.TAGS.row(repo, tag));
    return {
      links: linksOf(store, repo, manifests.map(digestIn)),
      tags: rowsAt(store, tagKeys),
      withUnknownTags: new Set(manifests.filter(({ value }) => removedTagsIn(value) === undefined).map(digestIn)),
      lastDeleteMs: decodeNumber(lastDelete),
    };
  });
}

export async function* rowsAt(store: Store, wanted: readonly keys.Key[]): AsyncGenerator<Row, void> {
  for (let at = 0; at < wanted.length; at += PAGE_ROWS) {
    const page = wanted.slice(at, at + PAGE_ROWS);
    const values = await store.getMany(page);
    for (const [index, key] of page.entries()) {
      const value = values[index];
      if (value !== undefined) yield { key: keys.bytesOf(key), value };
    }
  }
}

async function* linksOf(store: Store, repo: RepositoryName, digests: readonly Digest[]): Links {
  const wanted = digests.map((digest) => keys.MANIFESTS.row(repo, digest));
  for await (const row of rowsAt(store, wanted)) yield { digest: digestIn(row), register: decodeRegister(row.value) };
}

function digestIn({ key }: Row): Digest {
  return keys.digestPart(key, 1);
}
