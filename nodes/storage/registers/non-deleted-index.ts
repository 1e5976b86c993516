/**
 * An index of the tags and manifests that are not deleted, so that lists and sweeps need not read tombstones. Older
 * releases do not maintain it, so it is used only while its state says that it is complete; otherwise readers use the
 * registers.
 *
 * Retention also needs the removed tags that a manifest had. They are in the manifest's row, so they go with it, and none
 * can be missing unless the whole row is, which the repository's counters show.
 *
 * These still read tombstones:
 *
 * - purges, the list of the trash, undelete and its list, `rm --all`, backups, anti-entropy, `verify` and a catch-up;
 * - collection, in a repository whose entries do not match its counter (`../gc/live-manifests.ts`);
 * - the search for last copies, and the hand-over of a leaving node;
 * - retention, in a repository with an untagged image that was deleted before, has lost more than 16 tags, or is from
 *   before a gap in the histories; and in a round whose reading of the index races with a write.
 *
 * A collected image with one tag leaves these rows, about 1.2 kB in all, or 0.8 kB once its history has expired:
 *
 *   what                                  key letters  rows  bytes in the journal  in LevelDB
 *   tombstones of the manifest and tag    m, t         2     247                   130
 *   their index for peers that catch up   o            2     160                   101
 *   the tag's history                     c            2     391                   167
 *   or, after its expiry, the tag's name  i            1     95                    91
 *
 * That is for 2,000 images pushed to one node as `ci/app:build-N`, deleted by digest and collected: the size of keys and
 * values, which a checkpoint copies, and LevelDB's `approximateSize` after a full compaction. The op log and the event
 * log add about 1.7 kB each until they are trimmed.
 */
import { type Hlc, wallMsOf } from "../../../shared/crdt/hlc.ts";
import { hasDot, targetOf, winnerOf } from "../../../shared/crdt/register.ts";
import { NO_BYTES } from "../../../shared/encoding/bytes.ts";
import { TAG_HISTORY_MOVES_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { isTag, type RepositoryName, type Tag, type TagName } from "../../../shared/oci/reference.ts";
import type { Overlay, View } from "../rows/view.ts";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import { decodeMove, decodeNumber, decodeTagRow, encodeNumber, registerIn, type TagRow } from "../schema/rows.ts";

const REMOVED_TAGS_MAX = 16;
/** Replaces the removed tags of a manifest that was pushed again after a delete, or has too many. Not a valid tag. */
const UNKNOWN_TAGS = "?";
/** The value for a tag that listings omit but retention has to read. */
const HIDDEN = Uint8Array.of(0);

/** The state of a finished index. During a build, the state is the key at which the build continues. */
export const INDEX_COMPLETE = "~";

export async function readIndexState(view: View): Promise<keys.Key> {
  return keys.keyOf((await unlessDamaged(view.get(keys.NON_DELETED_STATE))) ?? NO_BYTES);
}

/** Runs `read` if the index is usable. `undefined` (incomplete or damaged): fall back to the registers. */
export async function fromIndex<Result>(view: View, read: () => Promise<Result>): Promise<Result | undefined> {
  return (await readIndexState(view)) === INDEX_COMPLETE ? await unlessDamaged(read()) : undefined;
}

export function isVisibleTag(indexRow: Uint8Array): boolean {
  return indexRow.length === 0;
}

/** Returns the manifest's removed tags; `undefined` if they are unknown and the tag histories must be scanned. */
export function removedTagsIn(indexRow: Uint8Array): readonly Tag[] | undefined {
  const text = keys.keyOf(indexRow);
  return text === UNKNOWN_TAGS ? undefined : text.split(" ").filter(isTag);
}

/** Prefetches the rows that `indexTag` usually needs for these removals, so that the merge need not retry. */
export async function fetchForRemovals(rows: Overlay, tags: readonly TagName[]): Promise<void> {
  const wanted: keys.Key[] = [];
  for (const { repo, tag } of tags) {
    const key = { kind: "tag", repo, tag } as const;
    const { versions } = registerIn(key, await rows.get(keys.registerRow(key)));
    wanted.push(
      ...rowsForRemoval(
        repo,
        versions.flatMap((version) => targetOf(version) ?? []),
      ),
    );
  }
  await rows.fetch(wanted);
}

/** Lists the rows that `indexTag` reads for a removed tag that has pointed to `targets`. */
export function rowsForRemoval(repo: RepositoryName, targets: readonly Digest[]): readonly keys.Key[] {
  const ofTarget = (digest: Digest) => [keys.MANIFESTS.row(repo, digest), keys.NON_DELETED_MANIFESTS.row(repo, digest)];
  return [keys.LAST_DELETES.row(repo), ...targets.flatMap(ofTarget)];
}

/** Call inside `Overlay.decide`, like all functions below. */
export function indexLink(rows: Overlay, repo: RepositoryName, digest: Digest, isFirst: boolean): void {
  rows.put(keys.NON_DELETED_MANIFESTS.row(repo, digest), isFirst ? NO_BYTES : keys.bytesOf(UNKNOWN_TAGS));
}

export function indexUnlink(rows: Overlay, repo: RepositoryName, digest: Digest, at: Hlc | undefined): void {
  rows.delete(keys.NON_DELETED_MANIFESTS.row(repo, digest));
  noteDelete(rows, repo, at);
}

/** Call after writing the tag's history. `before` avoids reading that history if the tag had never moved. */
export function indexTag(rows: Overlay, { repo, tag }: TagName, row: TagRow, before?: TagRow): void {
  const { register, visible, moves } = row;
  const key = keys.NON_DELETED_TAGS.row(repo, tag);
  if (visible !== undefined) return rows.put(key, NO_BYTES);
  if (register.versions.some((version) => targetOf(version) !== undefined)) return rows.put(key, HIDDEN);

  const targets = [...new Set(formerTargets(rows, { repo, tag }, row, before))];
  const links = targets.map((digest) => keys.MANIFESTS.row(repo, digest));
  const entries = targets.map((digest) => keys.NON_DELETED_MANIFESTS.row(repo, digest));
  rows.expect([...links, ...entries, keys.LAST_DELETES.row(repo)]);
  for (const entry of entries) noteRemovedTag(rows, entry, tag);
  noteDelete(rows, repo, winnerOf(register)?.hlc);
  // A trimmed history may concern any manifest, and a manifest that has not arrived has no row to list the tag in.
  if (moves >= TAG_HISTORY_MOVES_MAX || links.some((link) => rows.at(link) === undefined)) rows.put(key, HIDDEN);
  else rows.delete(key);
}

/** Indexes one register during a rebuild, which must index all manifests before any tag. */
export function indexRegister(rows: Overlay, rowKey: keys.Key): void {
  const key = keys.registerOfRow(keys.bytesOf(rowKey));
  const row = rows.at(rowKey);
  if (key.kind === "tag" && row !== undefined) indexTag(rows, key, decodeTagRow(row));
  if (key.kind !== "manifest") return;
  const winner = winnerOf(registerIn(key, row));
  if (winner?.value.kind === "manifest") indexLink(rows, key.repo, key.digest, true);
  else noteDelete(rows, key.repo, winner?.hlc);
}

function formerTargets(rows: Overlay, { repo, tag }: TagName, removed: TagRow, before?: TagRow): readonly Digest[] {
  if (removed.moves === 0) return [];
  if (before?.moves === 0) {
    const { versions } = before.register;
    const removals = removed.register.versions.filter(({ dot }) => !hasDot(before.register, dot));
    // Any further move is a write that was replaced before it arrived, which neither register has.
    if (removed.moves === versions.length + removals.length) {
      return versions.flatMap((version) => targetOf(version) ?? []);
    }
  }
  return rows.in(keys.MOVES.under(repo, tag)).flatMap(({ value }) => decodeMove(value).to ?? []);
}

function noteRemovedTag(rows: Overlay, entry: keys.Key, tag: Tag): void {
  const row = rows.at(entry);
  const tags = row === undefined ? undefined : removedTagsIn(row);
  if (tags === undefined || tags.includes(tag)) return;
  rows.put(entry, keys.bytesOf(tags.length < REMOVED_TAGS_MAX ? [...tags, tag].join(" ") : UNKNOWN_TAGS));
}

export function noteDelete(rows: Overlay, repo: RepositoryName, at: Hlc | undefined): void {
  const last = rows.at(keys.LAST_DELETES.row(repo));
  if (at === undefined || (last !== undefined && decodeNumber(last) >= wallMsOf(at))) return;
  rows.put(keys.LAST_DELETES.row(repo), encodeNumber(wallMsOf(at)));
}
