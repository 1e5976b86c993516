import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { QueryCache } from "../../storage/reader/query-cache.ts";
import type { RowSource } from "../../storage/rows/view.ts";
import { linkStateOf } from "./blob-link-state.ts";

const CACHE_BYTES_MAX = 8 * 1024 * 1024;

/**
 * Caches the sizes of blobs that are linked to a repository and stored locally. The key includes the repository,
 * because a blob of one repository must not be visible in another.
 */
export class LocalBlobSizes {
  readonly #sizes: QueryCache<number>;
  readonly #lost: ReadonlySet<Digest>;

  /** Blobs in `lost` (missing or corrupt files) count as absent, so that a pushing client uploads them again. */
  constructor({ rows, lost }: { readonly rows: RowSource; readonly lost: ReadonlySet<Digest> }) {
    this.#lost = lost;
    this.#sizes = new QueryCache(rows, { bytesMax: CACHE_BYTES_MAX, bytesOf: () => 0 });
  }

  peek(repo: RepositoryName, digest: Digest): number | undefined {
    return this.#lost.has(digest) ? undefined : this.#sizes.peek(cacheKey(repo, digest));
  }

  /** Size in bytes; `undefined` when the repository is not known to have the blob, or the bytes are elsewhere. */
  async sizeOf(repo: RepositoryName, digest: Digest): Promise<number | undefined> {
    if (this.#lost.has(digest)) return undefined;
    return await this.#sizes.get(cacheKey(repo, digest), async (reader) =>
      (await linkStateOf(reader, repo, digest)) === "linked" ? await reader.blobSize(digest) : undefined,
    );
  }
}

function cacheKey(repo: RepositoryName, digest: Digest): string {
  return `${repo} ${digest}`;
}
