/** Deletes what retention found expired, unless it has changed since. */

import { hasConflict, sameDot, winnerOf } from "../../../shared/crdt/register.ts";
import type { VersionVector } from "../../../shared/crdt/version-vector.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Expired } from "../../protocol/retention.ts";
import { deleteCacheMarks } from "../../storage/images/cache-marks.ts";
import { RepositoryGraph, subjectOfTag } from "../../storage/images/repository-graph.ts";
import { putFormerTag } from "../../storage/images/retention-facts.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";

/**
 * Deletes a tag or manifest, and returns whether it did. A manifest is deleted only if `syncedOps`, the ops from before
 * the last barrier, include its last push: a later push's tag may not have arrived yet.
 */
export async function deleteExpired(
  transaction: Transaction,
  repo: RepositoryName,
  expired: Expired,
  syncedOps: VersionVector,
): Promise<boolean> {
  if (expired.kind === "manifest") return await deleteManifest(transaction, repo, expired, syncedOps);
  const key = { kind: "tag", repo, tag: expired.tag } as const;
  const register = await transaction.register(key);
  const winner = winnerOf(register);
  if (winner === undefined || !sameDot(winner.dot, expired.dot) || hasConflict(register)) return false;
  await transaction.set(key, { kind: "removed" });
  return true;
}

async function deleteManifest(
  transaction: Transaction,
  repo: RepositoryName,
  { digest, hlc, formerTags }: Expired & { readonly kind: "manifest" },
  syncedOps: VersionVector,
): Promise<boolean> {
  const link = await transaction.register({ kind: "manifest", repo, digest });
  if (winnerOf(link)?.hlc !== hlc || !link.versions.every(({ dot }) => syncedOps.includes(dot))) return false;
  const graph = new RepositoryGraph(transaction.view, repo);
  for await (const _ of graph.parentsOf(digest)) return false;

  const tags = await graph.tagsOf(digest);
  for (const tag of tags) {
    if (subjectOfTag(tag) === undefined || hasConflict(await transaction.register({ kind: "tag", repo, tag }))) {
      return false;
    }
  }
  for (const subject of await graph.subjectsOf(digest)) {
    if ((await transaction.manifestLink(repo, subject)) !== undefined) return false;
  }

  // Children and attachments are deleted in a later round. They inherit the former tags, which select their rule.
  const children = (await graph.childrenOf(digest)).map((child) => child.digest);
  for (const dependent of [...children, ...(await graph.attachmentsOf(digest))]) {
    for (const tag of formerTags) putFormerTag(transaction, repo, dependent, tag);
  }
  for (const tag of tags) await transaction.set({ kind: "tag", repo, tag }, { kind: "removed" });
  await deleteCacheMarks(transaction, { repo, digest });
  await transaction.set({ kind: "manifest", repo, digest }, { kind: "removed" });
  return true;
}
