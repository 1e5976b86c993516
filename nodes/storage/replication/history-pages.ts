/**
 * Reads and merges the pages in which a peer's histories are copied. Every kind of row is merged as a union, so pages may
 * come from any peer, in any order and more than once.
 */
import { decodeRegister } from "../../../shared/crdt/change.ts";
import { type HistoryGaps, rangesOf } from "../../../shared/crdt/history-gaps.ts";
import { targetOf, winnerOf } from "../../../shared/crdt/register.ts";
import { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { NO_BYTES } from "../../../shared/encoding/bytes.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { HistoriesPage, HistoriesQuery } from "../../ports/histories.ts";
import { readFloor } from "../registers/floor-rows.ts";
import { readMoves } from "../registers/history.ts";
import { putGaps, readGaps } from "../registers/history-gaps.ts";
import { type CopyCoverage, changeHistory, mergeMoves } from "../registers/merge-moves.ts";
import { rowsForRemoval } from "../registers/non-deleted-index.ts";
import { readOrigins } from "../rows/origins.ts";
import { readAhead } from "../rows/read-ahead.ts";
import { RowReader } from "../rows/row-reader.ts";
import type { Overlay, Row, View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeMove, decodeNumber, decodeTagRow, encodeMove, encodeNumber, type TagRow } from "../schema/rows.ts";

const PAGE_ROWS = 2_000;
/** Size after which a page ends. Clients' writes wait while the caller merges it. */
const PAGE_BYTES = 64 * 1024;
/** Tags are scanned first: a *move* (tag write) that is trimmed during the copy is then found in `FORMER_TAGS`. */
const SPANS = [keys.TAGS.all, keys.LAST_LINKS.all, keys.FORMER_TAGS.all];

type Page = { readonly [Kind in Exclude<keyof HistoriesPage, "next">]: HistoriesPage[Kind][number][] };

/** Answers a peer's request for one page. */
export async function readHistoriesPage(view: View, { skipped, from }: HistoriesQuery): Promise<HistoriesPage> {
  const page: Page = { tags: [], lastLinks: [], formerTags: [], firstPushes: [] };
  const start = keys.keyOf(from);
  const isResumed = (span: keys.KeySpan): boolean => start >= span.from && start < span.to;
  const histories = readAhead(view, keys.MOVES.all);
  let [rows, bytes] = [0, 0];
  for (const span of SPANS.slice(Math.max(0, SPANS.findIndex(isResumed)))) {
    for await (const row of view.rows(isResumed(span) ? { ...span, from: start } : span)) {
      if (rows === PAGE_ROWS || bytes >= PAGE_BYTES) return { ...page, next: row.key };
      rows += 1;
      bytes += await addRow(page, histories, row, skipped);
    }
  }
  return { ...page, next: NO_BYTES };
}

/** Adds the row to the page if the peer may need it. Returns the number of bytes added. */
async function addRow(page: Page, view: View, { key, value }: Row, skipped: VersionVector): Promise<number> {
  const repo = keys.repositoryPart(key, 0);
  if (keys.keyOf(key) >= keys.TAGS.all.from) {
    const [name, row] = [{ repo, tag: keys.tagPart(key, 1) }, decodeTagRow(value)];
    if (!mayHaveSkipped(row, skipped)) return 0;
    const moves = (await readMoves(view, name, row)).map(encodeMove).toReversed();
    page.tags.push({ ...name, moves });
    return moves.reduce((sum, { length }) => sum + length, key.length);
  }
  const name = { repo, digest: keys.digestPart(key, 1) };
  if (keys.keyOf(key) < keys.LAST_LINKS.all.to) page.lastLinks.push({ ...name, link: value });
  else if (value.length === 0) page.formerTags.push({ ...name, tag: keys.tagPart(key, 2) });
  else page.firstPushes.push({ ...name, atMs: decodeNumber(value) });
  return key.length + value.length;
}

/** A removal without earlier moves is sent too: it shows that they have expired here. */
function mayHaveSkipped({ register, moves }: TagRow, skipped: VersionVector): boolean {
  if (moves === 0 && register.versions.every((version) => targetOf(version) !== undefined)) return false;
  return register.context.entries().some(([origin, seq]) => {
    const [first] = rangesOf(skipped.entry(origin));
    return first !== undefined && first.from <= seq;
  });
}

/**
 * `left` are the gaps that remain after the last page.
 * @throws {MalformedBytesError} when a move or a link cannot be read.
 */
export async function mergeHistoriesPage(rows: Overlay, page: HistoriesPage, left: HistoryGaps): Promise<void> {
  const gaps = await readGaps(rows);
  if (gaps.round !== left.round) return;
  if (page.tags.length > 0) {
    const held = VersionVector.from(await readOrigins(rows));
    await mergeTags(rows, page.tags, { before: { held, gaps }, after: { held, gaps: left } });
  }
  await mergeLastLinks(rows, page.lastLinks);
  for (const { repo, digest, tag } of await withoutForgottenManifests(rows, page.formerTags)) {
    rows.put(keys.FORMER_TAGS.row(repo, digest, tag), NO_BYTES);
  }
  const firstPushes = await withoutForgottenManifests(rows, page.firstPushes);
  await rows.fetch(firstPushes.map(({ repo, digest }) => keys.FIRST_PUSHES.row(repo, digest)));
  for (const { repo, digest, atMs } of firstPushes) {
    const row = await rows.get(keys.FIRST_PUSHES.row(repo, digest));
    if (row === undefined || atMs < decodeNumber(row)) {
      rows.put(keys.FIRST_PUSHES.row(repo, digest), encodeNumber(atMs));
    }
  }
  if (page.next.length === 0) putGaps(rows, left);
}

/** A peer may send the rows of a manifest that this node has already forgotten, and nothing would remove them again. */
async function withoutForgottenManifests<Item extends { readonly repo: RepositoryName; readonly digest: Digest }>(
  rows: Overlay,
  items: readonly Item[],
): Promise<readonly Item[]> {
  if ((await readFloor(rows)) === undefined) return items;
  const registerRowOf = ({ repo, digest }: Item): keys.Key => keys.MANIFESTS.row(repo, digest);
  await rows.fetch(items.map(registerRowOf));
  return items.filter((item) => rows.at(registerRowOf(item)) !== undefined);
}

async function mergeTags(rows: Overlay, tags: HistoriesPage["tags"], coverage: CopyCoverage): Promise<void> {
  const histories = tags.map(({ moves, ...name }) => ({ name, theirs: moves.map(decodeMove).toReversed() }));
  await rows.fetch(
    histories.flatMap(({ name, theirs }) => [
      keys.TAGS.row(name.repo, name.tag),
      ...rowsForRemoval(name.repo, theirs[0]?.to === undefined ? theirs.flatMap(({ to }) => to ?? []) : []),
    ]),
  );
  const spans = tags.map(({ repo, tag }) => keys.MOVES.under(repo, tag));
  await rows.fetchSpans(spans, (store) => readAhead(store, keys.MOVES.all));
  for (const { name, theirs } of histories) {
    await rows.decide(() => {
      if (!changeHistory(rows, name, (row) => mergeMoves(rows, { ...name, row }, theirs, coverage))) return;
      // Reset the untagged-since time, which retention may have overestimated without these moves.
      for (const { to } of theirs) if (to !== undefined) rows.delete(keys.UNTAGGED_MARKS.row(name.repo, to));
    });
  }
}

/** Keeps the later link of each manifest that is deleted here too. */
async function mergeLastLinks(rows: Overlay, links: HistoriesPage["lastLinks"]): Promise<void> {
  const reader = new RowReader(rows);
  await rows.fetch(
    links.flatMap(({ repo, digest }) => [keys.LAST_LINKS.row(repo, digest), keys.MANIFESTS.row(repo, digest)]),
  );
  for (const { repo, digest, link } of links) {
    const theirs = winnerOf(decodeRegister(link));
    await rows.decide(() => {
      const isDeleted = winnerOf(reader.register({ kind: "manifest", repo, digest }))?.value.kind === "removed";
      const row = rows.at(keys.LAST_LINKS.row(repo, digest));
      const own = row === undefined ? undefined : winnerOf(decodeRegister(row));
      const isLater = theirs?.value.kind === "manifest" && (own === undefined || own.hlc < theirs.hlc);
      if (isDeleted && isLater) rows.put(keys.LAST_LINKS.row(repo, digest), link);
    });
  }
}
