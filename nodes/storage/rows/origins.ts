/**
 * Stores the version vector, one row for each origin: its *head* (all ops up to it are here), its hash chain, and the
 * ranges of dots beyond the head.
 *
 * A catch-up from the live index leaves a gap for every superseded op, hundreds of thousands until its end closes them.
 * Rewriting them all would make every commit huge. So dots that do not advance the head are appended as *pages*, in rows
 * of their own. The next write of the origin's row merges the pages into it.
 */
import type { Origin } from "../../../shared/cluster/identity.ts";
import { type SeqRange, type VectorEntry, VersionVector } from "../../../shared/crdt/version-vector.ts";
import * as keys from "../schema/keys.ts";
import {
  decodeNumber,
  decodeOrigin,
  decodeRanges,
  encodeNumber,
  encodeOrigin,
  encodeRanges,
  headIn,
  type OriginRow,
  UNKNOWN_ORIGIN,
} from "../schema/rows.ts";
import type { Overlay, Row, View } from "./view.ts";

/** Pages are merged at the latest at this count, because the same dots may arrive repeatedly. */
const PAGES_MAX = 1_000;

/** An origin's row with its pages merged into `beyond`. `pages` is their number. */
export type HeldOrigin = OriginRow & { readonly pages: number };

/** Reads several rows without a snapshot, so the caller must exclude concurrent writes. */
export async function readOrigin(view: View, origin: Origin): Promise<HeldOrigin> {
  const row = originIn(await view.get(keys.ORIGINS.row(origin)));
  const hasPages = (await pagesOf(view, origin)) > 0;
  return withPages(origin, row, hasPages ? await Array.fromAsync(view.rows(keys.DOT_PAGES.under(origin))) : []);
}

/** Like `readOrigin`, for all known origins. Uses two scans, because there may be thousands. */
export async function readOrigins(view: View): Promise<readonly (HeldOrigin & { readonly origin: Origin })[]> {
  const pages = Map.groupBy(await Array.fromAsync(view.rows(keys.DOT_PAGES.all)), ({ key }) => keys.originPart(key, 0));
  return await Array.fromAsync(view.rows(keys.ORIGINS.all), ({ key, value }) => {
    const origin = keys.originPart(key, 0);
    return { origin, ...withPages(origin, decodeOrigin(value), pages.get(origin) ?? []) };
  });
}

function withPages(origin: Origin, row: OriginRow, pages: readonly Row[]): HeldOrigin {
  if (pages.length === 0) return { ...row, pages: 0 };
  const ranges = row.beyond.concat(pages.flatMap(({ value }) => decodeRanges(value)));
  const { beyond } = VersionVector.from([{ origin, upto: row.upto, beyond: ranges }]).entry(origin);
  return { ...row, beyond, pages: pages.length };
}

/** Decodes an origin's row without its pages. */
export function originIn(row: Uint8Array | undefined): OriginRow {
  return row === undefined ? UNKNOWN_ORIGIN : decodeOrigin(row);
}

export function putOrigin(rows: Overlay, origin: Origin, row: HeldOrigin): void {
  rows.put(keys.ORIGINS.row(origin), encodeOrigin(row));
  if (row.pages === 0) return;
  rows.delete(keys.DOT_PAGE_COUNTS.row(origin));
  for (let page = 1; page <= row.pages; page += 1) rows.delete(keys.DOT_PAGES.row({ origin, seq: page }));
}

/** Appends the dots as a page. @returns false, without writing, if the origin's row must be rewritten instead. */
export async function addPage(rows: Overlay, dots: VectorEntry): Promise<boolean> {
  const { origin } = dots;
  const row = await rows.get(keys.ORIGINS.row(origin));
  const page = (await pagesOf(rows, origin)) + 1;
  if (row === undefined || page > PAGES_MAX) return false;
  const head = headIn(row);
  const { upto, beyond } = VersionVector.from([dots, { origin, upto: head, beyond: [] }]).entry(origin);
  if (upto > head) return false;
  if (beyond.length === 0) return true;
  rows.put(keys.DOT_PAGE_COUNTS.row(origin), encodeNumber(page));
  rows.put(keys.DOT_PAGES.row({ origin, seq: page }), encodeRanges(beyond));
  return true;
}

/** Returns the origin rows and the pages of dots that a batch writes. */
export function originsWrittenIn(batch: Overlay): {
  readonly rows: readonly (OriginRow & { readonly origin: Origin })[];
  readonly pages: readonly { readonly origin: Origin; readonly beyond: readonly SeqRange[] }[];
} {
  const written = (span: keys.KeySpan) =>
    batch.writtenIn(span).flatMap(({ key, value }) => {
      return value === undefined ? [] : [{ origin: keys.originPart(keys.bytesOf(key), 0), value }];
    });
  return {
    rows: written(keys.ORIGINS.all).map(({ origin, value }) => ({ origin, ...decodeOrigin(value) })),
    pages: written(keys.DOT_PAGES.all).map(({ origin, value }) => ({ origin, beyond: decodeRanges(value) })),
  };
}

async function pagesOf(view: View, origin: Origin): Promise<number> {
  const row = await view.get(keys.DOT_PAGE_COUNTS.row(origin));
  return row === undefined ? 0 : decodeNumber(row);
}
