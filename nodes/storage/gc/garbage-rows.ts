/** Steps that garbage collection and purges share when they remove a digest: a final check, and row deletes. */
import type { Digest } from "../../../shared/oci/digest.ts";
import { readManifest } from "../../../shared/oci/manifest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { readMark } from "../blobs/garbage-mark.ts";
import type { Pins } from "../blobs/pins.ts";
import { movesCompleteSinceMs } from "../registers/history-gaps.ts";
import * as keys from "../schema/keys.ts";
import { decodeNumber } from "../schema/rows.ts";
import type { Transaction } from "../writer/transaction.ts";

/** Whether the digest is still marked as garbage, and no manifest has referenced it since GC scanned for references. */
export async function isStillGarbage({ view }: Transaction, digest: Digest): Promise<boolean> {
  for await (const { key } of view.rows(keys.REFERENCES.under(digest))) {
    if (keys.digestPart(key, 2) !== digest) return false;
  }
  return (await readMark(view, digest)) !== undefined;
}

export async function dropContent(transaction: Transaction, digest: Digest): Promise<void> {
  const content = await transaction.contentRow(digest);
  if (content === undefined) return;
  transaction.deleteLocal(keys.CONTENTS.row(digest));
  if (content.isComplete) return;
  for (const child of readManifest(content.bytes, content.mediaType)?.children ?? []) {
    transaction.deleteLocal(keys.waitRow(child.digest, { kind: "index", digest }));
  }
}

/** Deletes the garbage mark, the pins, and the `REFERENCES` rows that record links made without a manifest. */
export async function dropGarbageRows(transaction: Transaction, pins: Pins, digest: Digest): Promise<void> {
  for (const { key } of await Array.fromAsync(transaction.view.rows(keys.REFERENCES.under(digest)))) {
    if (keys.digestPart(key, 2) === digest) transaction.deleteLocal(keys.keyOf(key));
  }
  transaction.deleteLocal(keys.GARBAGE_MARKS.row(digest));
  pins.forget(transaction, digest);
}

/** Drops the rows that an undelete needs, but only once the manifest's bytes are gone from this node. */
export async function dropLastLink(transaction: Transaction, repo: RepositoryName, digest: Digest): Promise<void> {
  const { view } = transaction;
  if ((await transaction.contentRow(digest)) !== undefined) return;
  transaction.deleteLocal(keys.LAST_LINKS.row(repo, digest));
  const firstPush = await view.get(keys.FIRST_PUSHES.row(repo, digest));
  // After a re-push, retention needs the first-push time only if it predates a gap in the tag histories.
  if (firstPush !== undefined && decodeNumber(firstPush) > (await movesCompleteSinceMs(view))) {
    transaction.deleteLocal(keys.FIRST_PUSHES.row(repo, digest));
  }
}
