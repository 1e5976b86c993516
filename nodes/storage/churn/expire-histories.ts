/**
 * Drops the histories of tags that were removed long ago. A history goes whole, and the register then implies the removal
 * as its only move: with a hole in it, it would name the wrong manifest for that time. Nothing replicated changes.
 */
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { targetOf } from "../../../shared/crdt/register.ts";
import { TAG_HISTORY_MOVES_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName, TagName } from "../../../shared/oci/reference.ts";
import { putFormerTag } from "../images/retention-facts.ts";
import type { Metadata } from "../metadata/metadata.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";
import { movesCompleteSinceMs } from "../registers/former-tags.ts";
import { pendingDelete } from "../registers/pending-deletes.ts";
import * as keys from "../schema/keys.ts";
import { decodeMove, encodeTagRow } from "../schema/rows.ts";
import type { Transaction } from "../writer/transaction.ts";

const PAGE_MOVES = 64;

/** Does one page. Returns where the next begins, if there is one. */
export async function expireHistories(
  metadata: Metadata,
  beforeMs: number,
  from = keys.allMoves().from,
): Promise<keys.Key | undefined> {
  const page = await Array.fromAsync(metadata.reader.view.rows({ ...keys.allMoves(), from }, { limit: PAGE_MOVES }));
  const removals = page.filter(({ value }) => {
    const { to, at } = decodeMove(value);
    return to === undefined && wallMsOf(at) < beforeMs;
  });
  if (removals.length > 0) {
    await metadata.transact(metadata.self.node, async (transaction) => {
      for (const { key } of removals) {
        await expireHistory(transaction, { repo: keys.repositoryPart(key, 0), tag: keys.tagPart(key, 1) }, beforeMs);
      }
    });
  }
  const last = page[PAGE_MOVES - 1];
  return last === undefined ? undefined : keys.justAfter(keys.keyOf(last.key));
}

async function expireHistory(transaction: Transaction, { repo, tag }: TagName, beforeMs: number): Promise<void> {
  const { view } = transaction;
  const name = { kind: "tag", repo, tag } as const;
  const row = await transaction.tagRow(repo, tag);
  const { versions } = row.register;
  if (versions.some((version) => targetOf(version) !== undefined || wallMsOf(version.hlc) >= beforeMs)) return;
  if ((await pendingDelete(view, name)) !== undefined) return;

  const stored = await Array.fromAsync(view.rows(keys.movesOf(repo, tag)));
  const moves = stored.map(({ value }) => decodeMove(value));
  // Only the history tells retention that moves of this tag may be missing, through trimming or a catch-up.
  const gapMs = await movesCompleteSinceMs(view);
  const spansGap = moves.some(({ at }) => wallMsOf(at) <= gapMs) && versions.every(({ hlc }) => wallMsOf(hlc) > gapMs);
  if (spansGap || moves.length >= TAG_HISTORY_MOVES_MAX) return;
  const targets = new Set(moves.flatMap(({ to }) => to ?? []));
  for (const digest of targets) if (await needsHistory(transaction, repo, digest)) return;

  for (const digest of targets) putFormerTag(transaction, repo, digest, tag);
  for (const { key } of stored) transaction.deleteLocal(keys.keyOf(key));
  transaction.putLocal(keys.registerRow(name), encodeTagRow({ ...row, moves: 0 }));
}

/** Undelete offers an untagged or deleted image with its tags, and retention counts from their removal. */
async function needsHistory(reader: MetadataReader, repo: RepositoryName, digest: Digest): Promise<boolean> {
  if ((await reader.manifestLink(repo, digest)) === undefined) return (await reader.contentRow(digest)) !== undefined;
  return (await reader.tagsAt(repo, digest)).length === 0;
}
