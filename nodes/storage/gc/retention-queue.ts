/** Stores when retention has to evaluate each repository again. Rows sort by that time, so only due ones are read. */
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Kv } from "../../ports/kv.ts";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import { decodeNumber, encodeNumber } from "../schema/rows.ts";
import type { Transaction } from "../writer/transaction.ts";

/** `dueMs` is a Unix time, or 0 for a repository that has changed. */
export type QueueEntry = { readonly repo: RepositoryName; readonly dueMs: number };

/** `toMs` is exclusive. Only the keys matter, so the rows are read without their checksums. */
export async function readQueue(kv: Kv, fromMs: number, toMs: number): Promise<readonly QueueEntry[]> {
  const { from, to } = keys.retentionQueue(fromMs, toMs);
  const groups = kv.entries({ from: keys.bytesOf(from), to: keys.bytesOf(to) });
  const entryOf = (key: Uint8Array): QueueEntry => ({
    repo: keys.repositoryPart(key, 1),
    dueMs: Number(keys.partsOf(key)[0]),
  });
  return (await Array.fromAsync(groups, (group) => group.map(({ key }) => entryOf(key)))).flat();
}

/** Replaces the repository's entry, if it has one. */
export async function enqueue(transaction: Transaction, { repo, dueMs }: QueueEntry): Promise<void> {
  if ((await unlessDamaged(transaction.view.get(keys.retentionQueueRow(dueMs, repo)))) !== undefined) return;
  await dequeue(transaction, { repo, dueMs });
  transaction.putLocal(keys.retentionQueueRow(dueMs, repo), new Uint8Array());
  transaction.putLocal(keys.RETENTION_DUE.row(repo), encodeNumber(dueMs));
}

/** Removes the given entry, and the repository's current entry if its due time differs. */
export async function dequeue(transaction: Transaction, { repo, dueMs }: QueueEntry): Promise<void> {
  const row = await unlessDamaged(transaction.view.get(keys.RETENTION_DUE.row(repo)));
  if (row !== undefined) transaction.deleteLocal(keys.retentionQueueRow(decodeNumber(row), repo));
  transaction.deleteLocal(keys.retentionQueueRow(dueMs, repo));
  transaction.deleteLocal(keys.RETENTION_DUE.row(repo));
}
