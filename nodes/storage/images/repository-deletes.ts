/** Records when each repository was deleted as a whole, so that undoing that delete does not undo other deletes. */

import { type Hlc, hlcOf } from "../../../shared/crdt/hlc.ts";
import { REPOSITORY_DELETES } from "../../../shared/crdt/undelete-documents.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";
import type { Transaction } from "../writer/transaction.ts";

export type RepositoryDelete = { readonly began: Hlc; readonly ended: Hlc | undefined };

/** Limits the document's size. Images of older deletes can still be restored by tag or digest. */
const EARLIER_DELETES_MAX = 100;

/** Returns the deletes of the repository, newest first. Only the newest may be unfinished. */
export async function repositoryDeletes(
  reader: MetadataReader,
  repo: RepositoryName,
): Promise<readonly RepositoryDelete[]> {
  const [last] = (await reader.document(REPOSITORY_DELETES, repo)).versions;
  if (last?.value === undefined) return [];
  const { began, earlier = [] } = last.value;
  return [
    began === undefined ? { began: last.hlc, ended: undefined } : { began: parseHlc(began), ended: last.hlc },
    ...earlier.map((one) => ({ began: parseHlc(one.began), ended: parseHlc(one.ended) })),
  ];
}

/** No-op if an interrupted delete is unfinished. May use the reserved disk space, so it works on a full disk. */
export async function beginRepositoryDelete(transaction: Transaction, repo: RepositoryName): Promise<void> {
  const earlier = await repositoryDeletes(transaction, repo);
  if (earlier.some(({ ended }) => ended === undefined)) return;
  await transaction.useDiskReserve();
  await transaction.putDocument(REPOSITORY_DELETES, repo, { earlier: earlierJson(earlier) });
}

export async function endRepositoryDelete(transaction: Transaction, repo: RepositoryName): Promise<void> {
  const [last, ...earlier] = await repositoryDeletes(transaction, repo);
  if (last === undefined || last.ended !== undefined) return;
  await transaction.useDiskReserve();
  await transaction.putDocument(REPOSITORY_DELETES, repo, { began: String(last.began), earlier: earlierJson(earlier) });
}

function earlierJson(deletes: readonly RepositoryDelete[]): { began: string; ended: string }[] {
  return deletes
    .slice(0, EARLIER_DELETES_MAX)
    .map(({ began, ended }) => ({ began: String(began), ended: String(ended) }));
}

function parseHlc(text: string): Hlc {
  return hlcOf(BigInt(text));
}
