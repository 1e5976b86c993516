/** Caches the register versions of manifests in repositories that followers poll. Only changed rows are reread. */
import { LRUCache } from "lru-cache";
import { decodeRegister } from "../../../shared/crdt/change.ts";
import { type ListedVersion, listedVersionOf } from "../../../shared/crdt/listed-version.ts";
import { type Register, winnerOf } from "../../../shared/crdt/register.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { readManifest } from "../../../shared/oci/manifest.ts";
import { isImageMediaType } from "../../../shared/oci/media-types.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { RowSource, Store } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { MetadataReader } from "./metadata-reader.ts";
import { nonDeletedGroups } from "./non-deleted-keys.ts";
import { TAGS_CACHED_MAX } from "./tag-list-cache.ts";

/** A repository with this many changes since its last listing is evicted from the cache. */
const CHANGED_MAX = 1_000;

type VersionedManifest = {
  readonly digest: Digest;
  readonly version: ListedVersion;
  /** The digests that an index lists; `undefined` until its bytes have arrived. */
  readonly entries: readonly string[] | undefined;
};

/** `changed` has the manifests that were written since the read of `manifests` began. */
type CacheEntry = { readonly manifests: Promise<readonly VersionedManifest[]>; readonly changed: Set<Digest> };

export class ManifestVersions {
  readonly #store: Store;
  readonly #reader: MetadataReader;
  /** The cache key is the common prefix of a repository's manifest rows (`keys.groupOf`). */
  readonly #cache = new LRUCache<string, CacheEntry>({ maxSize: TAGS_CACHED_MAX });

  constructor(source: RowSource) {
    this.#store = source.view;
    this.#reader = new MetadataReader(source.view);
    source.onWritten((rows) => {
      for (const { key } of this.#cache.size > 0 ? rows : []) {
        const group = keys.groupOf(key) ?? "";
        const changed = this.#cache.peek(group)?.changed.add(keys.digestPart(keys.bytesOf(key), 1));
        if (changed !== undefined && changed.size > CHANGED_MAX) this.#cache.delete(group);
      }
    });
  }

  async of(repo: RepositoryName): Promise<readonly VersionedManifest[]> {
    const counts = await this.#reader.repositoryRow(repo);
    const group = keys.groupOf(keys.MANIFESTS.under(repo).from);
    invariant(group !== undefined, "the manifests of a repository form a group");
    const cached = this.#cache.get(group);
    const manifests = cached === undefined ? this.#readAll(repo) : this.#readChanges(repo, cached);
    if (counts.manifests === 0) this.#cache.delete(group);
    else this.#cache.set(group, { manifests, changed: new Set() }, { size: counts.manifests });
    try {
      return await manifests;
    } catch (cause) {
      this.#cache.delete(group);
      throw cause;
    }
  }

  async #readAll(repo: RepositoryName): Promise<readonly VersionedManifest[]> {
    const manifests: VersionedManifest[] = [];
    for await (const rows of nonDeletedGroups(this.#store, "manifests", repo)) {
      for (const { key, value } of rows) {
        manifests.push(...(await this.#unlessDeleted(keys.digestPart(key, 1), decodeRegister(value))));
      }
    }
    return manifests;
  }

  async #readChanges(repo: RepositoryName, { manifests, changed }: CacheEntry): Promise<readonly VersionedManifest[]> {
    const before = await manifests;
    for (const { digest, entries } of before) if (entries === undefined) changed.add(digest);
    const after = before.filter(({ digest }) => !changed.has(digest));
    for (const digest of changed) {
      after.push(
        ...(await this.#unlessDeleted(digest, await this.#reader.register({ kind: "manifest", repo, digest }))),
      );
    }
    return after;
  }

  async #unlessDeleted(digest: Digest, register: Register): Promise<readonly VersionedManifest[]> {
    const link = winnerOf(register);
    const version = link && listedVersionOf(register, link);
    if (link?.value.kind !== "manifest" || version === undefined) return [];
    if (isImageMediaType(link.value.mediaType)) return [{ digest, version, entries: [] }];
    const content = await this.#reader.contentRow(digest);
    const { children = [], others = [] } = (content && readManifest(content.bytes, link.value.mediaType)) ?? {};
    return [{ digest, version, entries: content && [...children, ...others].map((entry) => entry.digest) }];
  }
}
