/**
 * Caches all tags, with their timestamps, of recently listed repositories. Unlike `QueryCache`, it rereads only changed
 * rows: a repository with 10,000 tags is likely to get a push between any two listings.
 */
import { LRUCache } from "lru-cache";
import type { Hlc } from "../../../shared/crdt/hlc.ts";
import { type ListedVersion, listedVersionOf } from "../../../shared/crdt/listed-version.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import type { RowSource, Store } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeTagRow } from "../schema/rows.ts";
import type { Lists } from "./lists.ts";
import { MetadataReader } from "./metadata-reader.ts";

export const TAGS_CACHED_MAX = 200_000;
export const REPOSITORIES_CACHED_MAX = 64;
/** A repository with this many changes since its last listing is evicted from the cache. */
const CHANGED_MAX = 1_000;
const TAGS_PER_READ = 250;

export type TimestampedTag = {
  readonly tag: Tag;
  readonly digest: Digest;
  readonly hlc: Hlc;
  readonly version: ListedVersion | undefined;
};

/** `changed` has the tags that were written since the read of `tags` began. */
type CacheEntry = { readonly tags: Promise<readonly TimestampedTag[]>; readonly changed: Set<Tag> };

export class TagListCache {
  readonly #view: Store;
  readonly #lists: Lists;
  /** The cache key is the common prefix of a repository's tag rows (`keys.groupOf`). */
  readonly #cache = new LRUCache<string, CacheEntry>({ max: REPOSITORIES_CACHED_MAX, maxSize: TAGS_CACHED_MAX });

  constructor(source: RowSource, lists: Lists) {
    this.#view = source.view;
    this.#lists = lists;
    source.onWritten((rows) => {
      if (this.#cache.size > 0) for (const { key } of rows) this.#markChanged(key);
    });
  }

  /** Returns the tags that resolve to a manifest, in any order. */
  async of(repo: RepositoryName): Promise<readonly TimestampedTag[]> {
    const counts = await new MetadataReader(this.#view).repositoryRow(repo);
    const group = keys.groupOf(keys.TAGS.under(repo).from);
    invariant(group !== undefined, "the tags of a repository form a group");
    const tags = this.#read(repo, this.#cache.get(group));
    this.#cache.set(group, { tags, changed: new Set() }, { size: 1 + counts.tags });
    try {
      return await tags;
    } catch (cause) {
      this.#cache.delete(group);
      throw cause;
    }
  }

  async #read(repo: RepositoryName, cached: CacheEntry | undefined): Promise<readonly TimestampedTag[]> {
    const dated = cached === undefined ? [] : (await cached.tags).filter(({ tag }) => !cached.changed.has(tag));
    const wanted = [...(cached?.changed ?? (await this.#lists.tags(repo, { limit: Number.POSITIVE_INFINITY })))];
    for (let at = 0; at < wanted.length; at += TAGS_PER_READ) {
      const tags = wanted.slice(at, at + TAGS_PER_READ);
      const rows = await this.#view.getMany(tags.map((tag) => keys.TAGS.row(repo, tag)));
      for (const [index, tag] of tags.entries()) {
        const row = rows[index];
        if (row === undefined) continue;
        const { register, visible } = decodeTagRow(row);
        if (visible?.value.kind !== "tag") continue;
        dated.push({
          tag,
          digest: visible.value.digest,
          hlc: visible.hlc,
          version: listedVersionOf(register, visible),
        });
      }
    }
    return dated;
  }

  #markChanged(key: keys.Key): void {
    const group = keys.groupOf(key) ?? "";
    const changed = this.#cache.peek(group)?.changed.add(keys.tagPart(keys.bytesOf(key), 1));
    if (changed !== undefined && changed.size > CHANGED_MAX) this.#cache.delete(group);
  }
}
