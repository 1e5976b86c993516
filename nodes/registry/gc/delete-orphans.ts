import { RETENTION_ACTOR_PREFIX } from "../../../shared/crdt/register.ts";
import { ACTOR_LENGTH_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { RepositoryGraph } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { removeManifest } from "../manifests/delete-manifest.ts";
import { expectDeletable } from "../policy/immutable-tags.ts";

export type DeleteOrphansDeps = { readonly metadata: Metadata; readonly policy: Pick<PolicyView, "current"> };

/**
 * Deletes the manifests that have no tag of their own and no parent, and returns them. Like retention's, these deletes
 * lose against every concurrent push. So the caller deletes their children only after confirming that no push has won.
 */
export async function deleteOrphans(
  { metadata, policy }: DeleteOrphansDeps,
  repo: RepositoryName,
  manifests: readonly Digest[],
  actor: string,
): Promise<readonly Digest[]> {
  const author = `${RETENTION_ACTOR_PREFIX}purge by ${actor}`.slice(0, ACTOR_LENGTH_MAX);
  const { result } = await metadata.transact(author, async (transaction) => {
    const graph = new RepositoryGraph(transaction.view, repo);
    const orphans: Digest[] = [];
    for (const digest of manifests) {
      const [root] = await graph.asRoot(digest);
      if (root?.tags.length === 0 && (await graph.ancestorsOf(digest).next()).done === true) orphans.push(digest);
    }
    for (const digest of orphans) {
      await expectDeletable(transaction, policy.current(), repo, digest);
      await removeManifest(transaction, repo, digest);
    }
    return orphans;
  });
  return result;
}
