import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";
import * as keys from "../schema/keys.ts";

/** Uploads that no manifest references yet are not indexed by digest, so each repository costs a seek. */
const REPOSITORIES_SEARCHED_MAX = 1_000;

/** Finds an eligible repository that has the blob, for a mount request without a `from` parameter. */
export async function findMountSource(
  reader: MetadataReader,
  digest: Digest,
  isEligible: (repo: RepositoryName) => boolean,
): Promise<RepositoryName | undefined> {
  // First try the indexed repositories that give their readers access to the blob.
  for await (const repo of reader.repositoriesGranting(digest)) if (isEligible(repo)) return repo;

  let repo: RepositoryName | undefined;
  for (let searched = 0; searched < REPOSITORIES_SEARCHED_MAX; searched += 1) {
    const [row] = await Array.fromAsync(
      reader.view.rows(keys.afterRepository(keys.BLOB_LINKS.all, repo), { limit: 1 }),
    );
    if (row === undefined) break;
    repo = keys.repositoryPart(row.key, 0);
    if (isEligible(repo) && (await reader.accessTo(repo, digest)) === "granted") return repo;
  }
  return undefined;
}
