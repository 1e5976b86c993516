import { linkValue } from "../../../shared/crdt/sparse.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";

/** Writes a manifest that the repository has once more, as a push of it would. */
export async function rewriteManifest(transaction: Transaction, repo: RepositoryName, digest: Digest): Promise<void> {
  const link = await transaction.manifestLink(repo, digest);
  if (link === undefined) return;
  const value = linkValue(link, await transaction.absentParts(repo, digest));
  await transaction.set({ kind: "manifest", repo, digest }, value, await transaction.content(digest), true);
}
