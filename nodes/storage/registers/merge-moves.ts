/** Adds *moves* (tag writes) that did not arrive as ops to a tag's history: copied from a peer, or salvaged. */
import { isCovered, sameDot } from "../../../shared/crdt/register.ts";
import type { TagName } from "../../../shared/oci/reference.ts";
import { RowReader } from "../rows/row-reader.ts";
import type { Overlay } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeMove, encodeMove, encodeTagRow, type MoveRow, type TagRow } from "../schema/rows.ts";
import { impliedMoves, trimHistory } from "./history.ts";
import { type Coverage, gapsAmong } from "./missing-moves.ts";
import { indexTag } from "./non-deleted-index.ts";

/** Updates a tag's history but not its register. Call inside `Overlay.decide`. @returns whether it changed. */
export function changeHistory(rows: Overlay, name: TagName, change: (row: TagRow) => number | undefined): boolean {
  const rowKey = keys.registerRow({ kind: "tag", ...name });
  const before = new RowReader(rows).tagRow(rowKey);
  const moves = change(before);
  if (moves === undefined) return false;
  rows.put(rowKey, encodeTagRow({ ...before, moves }));
  indexTag(rows, name, { ...before, moves });
  return true;
}

/** This node's version vector and history gaps, before and after copying a peer's histories. */
export type CopyCoverage = { readonly before: Coverage; readonly after: Coverage };

/** Merges a peer's moves (newest first), except those not yet applied as ops. @returns the row count if changed. */
export function mergeMoves(
  rows: Overlay,
  { row, ...name }: TagName & { readonly row: TagRow },
  theirs: readonly MoveRow[],
  coverage: CopyCoverage,
): number | undefined {
  const { context } = row.register;
  const rowOf = ({ at, dot }: MoveRow): keys.Key => keys.moveRow(name.repo, name.tag, at, dot);
  const stored =
    row.moves === 0 ? [] : rows.in(keys.MOVES.under(name.repo, name.tag)).map(({ value }) => decodeMove(value));
  const own = new Map([...impliedMoves(row), ...stored].map((move) => [rowOf(move), move]));
  const merged = new Map(own);
  for (const move of theirs) {
    const known = own.get(rowOf(move));
    if (isCovered(move.dot, context)) {
      merged.set(rowOf(move), known === undefined ? move : withNarrowerContext(known, move));
    }
  }

  // The copy closes gaps even where the peer's moves have expired, so the history itself must flag those as missing.
  const ordered = [...merged].toSorted(([left], [right]) => (left < right ? 1 : -1)).map(([, move]) => move);
  const [before, after] = [gapsAmong(ordered, context, coverage.before), gapsAmong(ordered, context, coverage.after)];
  // Expiry leaves a removal as the oldest move. Without expiry, that only means that the peer has a gap of its own.
  const oldest = coverage.after.gaps.mayBeExpired ? theirs.at(-1) : undefined;
  const expiryPoints = theirs.filter((move) => move.followsExpired || (move === oldest && move.to === undefined));
  for (const [index, move] of ordered.entries()) {
    const isExpiryPoint =
      before.has(index) && !after.has(index) && expiryPoints.some(({ dot }) => sameDot(dot, move.dot));
    if (isExpiryPoint) merged.set(rowOf(move), { ...move, followsExpired: true });
  }

  const changed = [...merged].filter(([key, move]) => own.get(key) !== move);
  if (changed.length === 0) return undefined;
  for (const [key, move] of row.moves === 0 ? merged : changed) rows.put(key, encodeMove(move));
  return trimHistory(rows, name, merged.size);
}

/** Recounts and trims a history after a salvage has restored rows. @returns the row count if it has changed. */
export function recountMoves(rows: Overlay, name: TagName, row: TagRow): number | undefined {
  const span = keys.MOVES.under(name.repo, name.tag);
  if (rows.in(span).length === row.moves) return undefined;
  for (const move of impliedMoves(row)) {
    const key = keys.moveRow(name.repo, name.tag, move.at, move.dot);
    if (rows.at(key) === undefined) rows.put(key, encodeMove(move));
  }
  return trimHistory(rows, name, rows.in(span).length);
}

/** A move taken from a register with concurrent versions overstates its causal context, so the smaller one is right. */
function withNarrowerContext(own: MoveRow, theirs: MoveRow): MoveRow {
  const [mine, other] = [own.seen, theirs.seen];
  if (other === undefined) return own;
  if (mine === undefined) return theirs;
  if (mine.entries().every(([origin, seq]) => isCovered({ origin, seq }, other))) return own;
  const seen = new Map(
    mine
      .entries()
      .flatMap(([origin, seq]) => (other.has(origin) ? [[origin, Math.min(seq, other.get(origin) ?? 0)]] : [])),
  );
  return { ...own, from: theirs.from, seen };
}
