/**
 * Drops the histories of tags that were removed long ago. All *moves* (tag writes) before the removal are deleted: with
 * a hole in it, a history would name the wrong manifest for that time. Nothing replicated changes. A peer may supply
 * the moves again after a gap. So they are also deleted if the tag has been pushed since, provided that it had stayed
 * removed for at least `ageMs`.
 */
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { isCovered, targetOf } from "../../../shared/crdt/register.ts";
import { TAG_HISTORY_MOVES_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName, TagName } from "../../../shared/oci/reference.ts";
import { putFormerTag } from "../images/retention-facts.ts";
import type { Metadata } from "../metadata/metadata.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";
import { appliedFloorIn } from "../registers/floor-rows.ts";
import { withoutEarlierRepeats } from "../registers/history.ts";
import { movesCompleteSinceMs } from "../registers/history-gaps.ts";
import { pendingDelete } from "../registers/pending-deletes.ts";
import * as keys from "../schema/keys.ts";
import { decodeMove, encodeMove, encodeTagRow, type MoveRow } from "../schema/rows.ts";
import type { Transaction } from "../writer/transaction.ts";

/** The name of the expiry job, under which its progress is stored. */
export const HISTORY_EXPIRY = "history-expiry";
const PAGE_MOVES = 64;

/** `beforeMs` is the cutoff: anything earlier is at least `ageMs` old. */
export type Age = { readonly ageMs: number; readonly beforeMs: number };

/** Processes one page. Returns where the next begins, if there is one. */
export async function expireHistories(
  metadata: Metadata,
  age: Age,
  from = keys.MOVES.all.from,
): Promise<keys.Key | undefined> {
  const page = await Array.fromAsync(metadata.reader.view.rows({ ...keys.MOVES.all, from }, { limit: PAGE_MOVES }));
  const removals = page.filter(({ value }) => {
    const { to, at } = decodeMove(value);
    return to === undefined && wallMsOf(at) < age.beforeMs;
  });
  if (removals.length > 0) {
    await metadata.transact(metadata.self.node, async (transaction) => {
      for (const { key } of removals) {
        await expireHistory(transaction, { repo: keys.repositoryPart(key, 0), tag: keys.tagPart(key, 1) }, age);
      }
    });
  }
  const last = page[PAGE_MOVES - 1];
  return last === undefined ? undefined : keys.justAfter(keys.keyOf(last.key));
}

async function expireHistory(transaction: Transaction, { repo, tag }: TagName, age: Age): Promise<void> {
  const { view } = transaction;
  const name = { kind: "tag", repo, tag } as const;
  if ((await pendingDelete(view, name)) !== undefined) return;
  const row = await transaction.tagRow(repo, tag);
  const { versions } = row.register;
  const moves = await Array.fromAsync(view.rows(keys.MOVES.under(repo, tag)), ({ value }) => decodeMove(value));
  const isRemoved = versions.every(
    (version) => targetOf(version) === undefined && wallMsOf(version.hlc) < age.beforeMs,
  );
  // A removed tag's register already records the removal, so that history row can be deleted too.
  const expired = isRemoved ? moves : moves.slice(0, Math.max(0, lastLongRemoval(moves, age)));
  const removal = moves[expired.length];
  if (expired.length === 0) return;

  // Keep a history that was trimmed or spans a gap: it is retention's only evidence that moves may be missing.
  const gapMs = await movesCompleteSinceMs(view);
  const kept = removal === undefined ? versions.map(({ hlc }) => hlc) : [removal.at];
  const spansGap = expired.some(({ at }) => wallMsOf(at) <= gapMs) && kept.every((at) => wallMsOf(at) > gapMs);
  if (spansGap || withoutEarlierRepeats(moves.toReversed()).length >= TAG_HISTORY_MOVES_MAX) return;
  const targets = new Set(expired.flatMap(({ to }) => to ?? []));
  for (const digest of targets) if (await needsHistory(transaction, repo, digest)) return;

  const rowOf = ({ at, dot }: MoveRow): keys.Key => keys.moveRow(repo, tag, at, dot);
  const floor = appliedFloorIn(await view.get(keys.APPLIED_FLOOR));
  for (const { to, dot } of expired) {
    if (to === undefined) continue;
    const isForgotten = floor.includes(dot) && (await view.get(keys.MANIFESTS.row(repo, to))) === undefined;
    if (!isForgotten) putFormerTag(transaction, repo, to, tag);
  }
  for (const move of expired) transaction.deleteLocal(rowOf(move));
  if (removal !== undefined) transaction.putLocal(rowOf(removal), encodeMove({ ...removal, from: undefined }));
  transaction.putLocal(keys.registerRow(name), encodeTagRow({ ...row, moves: moves.length - expired.length }));
}

/** Returns the index of the last removal followed by no move for `ageMs`, or -1. `moves` are oldest first. */
function lastLongRemoval(moves: readonly MoveRow[], { ageMs, beforeMs }: Age): number {
  return moves.findLastIndex(({ to, at, dot }, index) => {
    const later = moves.slice(index + 1);
    const isSeenByAll = later.every(({ seen }) => seen !== undefined && isCovered(dot, seen));
    const forMs = wallMsOf(later[0]?.at ?? at) - wallMsOf(at);
    return to === undefined && wallMsOf(at) < beforeMs && forMs >= ageMs && isSeenByAll;
  });
}

/** Reports whether the manifest is untagged or restorable: undelete and retention then need its tags' history. */
async function needsHistory(reader: MetadataReader, repo: RepositoryName, digest: Digest): Promise<boolean> {
  if ((await reader.manifestLink(repo, digest)) === undefined) return (await reader.contentRow(digest)) !== undefined;
  return (await reader.tagsAt(repo, digest)).length === 0;
}
