/** When each repository was last deleted as a whole, so that undoing it leaves what had been deleted before. */

import { type Hlc, hlcOf } from "../../../shared/crdt/hlc.ts";
import { REPOSITORY_DELETES } from "../../../shared/crdt/undelete-documents.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";
import type { Transaction } from "../writer/transaction.ts";

type RepositoryDelete = { readonly began: Hlc; readonly ended: Hlc | undefined };

export async function lastRepositoryDelete(
  reader: MetadataReader,
  repo: RepositoryName,
): Promise<RepositoryDelete | undefined> {
  const [last] = (await reader.document(REPOSITORY_DELETES, repo)).versions;
  if (last?.value === undefined) return undefined;
  const { began } = last.value;
  return began === undefined ? { began: last.hlc, ended: undefined } : { began: hlcOf(BigInt(began)), ended: last.hlc };
}

/** Continues one that was interrupted. */
export async function beginRepositoryDelete(transaction: Transaction, repo: RepositoryName): Promise<void> {
  const last = await lastRepositoryDelete(transaction, repo);
  if (last !== undefined && last.ended === undefined) return;
  await transaction.useReserve();
  await transaction.putDocument(REPOSITORY_DELETES, repo, {});
}

export async function endRepositoryDelete(transaction: Transaction, repo: RepositoryName): Promise<void> {
  const last = await lastRepositoryDelete(transaction, repo);
  if (last === undefined || last.ended !== undefined) return;
  await transaction.useReserve();
  await transaction.putDocument(REPOSITORY_DELETES, repo, { began: String(last.began) });
}
