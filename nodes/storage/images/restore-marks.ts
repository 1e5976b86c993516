/**
 * Marks the writes of an undelete for retention. They look like pushes, so an old tag would count as the newest and
 * displace a real release. A mark holds the timestamp of its write, so a later push invalidates it.
 */
import { documentKey, documentValue } from "../../../shared/crdt/document.ts";
import { type Hlc, hlcOf } from "../../../shared/crdt/hlc.ts";
import { winnerOf } from "../../../shared/crdt/register.ts";
import { RESTORES } from "../../../shared/crdt/undelete-documents.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName, TagName } from "../../../shared/oci/reference.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";
import type { Transaction } from "../writer/transaction.ts";
import type { ManifestName } from "./repository-graph.ts";

/** Records the manifest's original push time. Call after writing the manifest, and before writing its tags. */
export async function markRestored(transaction: Transaction, name: ManifestName, pushed: Hlc): Promise<void> {
  const written = String(winnerOf(await transaction.register({ kind: "manifest", ...name }))?.hlc);
  await transaction.putDocument(RESTORES, nameOf(name), { written, pushed: String(pushed) });
}

/** Writes the mark first: a transaction may replicate partially, and retention must not see an unmarked tag. */
export async function restoreTag(transaction: Transaction, name: TagName, digest: Digest, pushed: Hlc): Promise<void> {
  const mark = documentValue(RESTORES, { pushed: String(pushed) });
  await transaction.set(documentKey(RESTORES, nameOf(name)), mark, undefined, true);
  await transaction.set({ kind: "tag", ...name }, { kind: "tag", digest }, undefined, true);
}

/** If the write at `written` was an undelete, returns the time of the original push. */
export async function originalPush(
  reader: MetadataReader,
  name: TagName | ManifestName,
  written: Hlc,
): Promise<Hlc | undefined> {
  const { versions } = await reader.document(RESTORES, nameOf(name));
  const mark = versions.find(({ value, hlc }) => (value?.written ?? String(hlc + 1n)) === String(written))?.value;
  return mark && hlcOf(BigInt(mark.pushed));
}

export async function hasRestores(reader: MetadataReader, repo: RepositoryName): Promise<boolean> {
  for await (const _ of reader.documents(RESTORES, { prefix: `${repo}@` })) return true;
  return false;
}

function nameOf(name: TagName | ManifestName): string {
  return "tag" in name ? `${name.repo}:${name.tag}` : `${name.repo}@${name.digest}`;
}
