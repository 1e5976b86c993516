/**
 * The history of a tag: one row for each of its latest *moves* (writes). Most tags are written once and never move, and
 * the register then says all that such a row would. So the first change of a tag makes no rows: it is *implied* until
 * another one comes, which writes the rows of both. Moves that this node has skipped come from peers: `merge-moves.ts`.
 *
 * Of the pushes that repeat one move (`shared/crdt/repeats.ts`) only the latest counts. The others have rows until the next
 * trim, so that a write need not look for them.
 */

import { encodeRegister } from "../../../shared/crdt/change.ts";
import type { Hlc } from "../../../shared/crdt/hlc.ts";
import {
  type Author,
  type Context,
  EMPTY_REGISTER,
  isCovered,
  isFromUpstream,
  latestFirst,
  RETENTION_ACTOR_PREFIX,
  type Register,
  repeatsOf,
  sameDot,
  targetOf,
  type Version,
  winnerOf,
} from "../../../shared/crdt/register.ts";
import { isRollback } from "../../../shared/crdt/rollbacks.ts";
import { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { TAG_HISTORY_MOVES_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { TagName } from "../../../shared/oci/reference.ts";
import { readOrigins } from "../rows/origins.ts";
import type { Overlay, View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeMove, encodeMove, type MoveRow, type TagRow } from "../schema/rows.ts";
import { appliedFloorIn } from "./floor-rows.ts";
import { readGaps } from "./history-gaps.ts";
import { type Coverage, gapsAmong } from "./missing-moves.ts";
import { inCausalOrder } from "./move-order.ts";

/** One move more than is shown, because it tells what the oldest shown one replaced. */
const MOVES_KEPT = TAG_HISTORY_MOVES_MAX + 1;
/** How many moves may accumulate beyond the limit before the oldest are removed, so that most writes trim nothing. */
const HISTORY_SLACK = 14;

export type Move = {
  readonly at: Hlc;
  readonly author: Author;
  readonly from: Digest | undefined;
  /** `undefined` for a delete. */
  readonly to: Digest | undefined;
  readonly outcome: "current" | "replaced" | "conflict-lost";
};

/** `followsGap`: moves just before this one may be missing, so `from` may be wrong. */
export type CheckedMove = Move & { readonly followsGap: boolean; readonly isRollback: boolean };

/** Returns the tag's latest moves, newest first. */
export async function readHistory(view: View, name: TagName, row: TagRow): Promise<readonly Move[]> {
  const stored = await readMoves(view, name, row);
  const rows = inCausalOrder(stored);
  return movesIn(rows, winnerOf(row.register)).filter((_, index) => rows[index] !== stored[TAG_HISTORY_MOVES_MAX]);
}

/** Like `readHistory`, for callers that must know where moves may be missing. */
export async function readCheckedHistory(view: View, name: TagName, row: TagRow): Promise<readonly CheckedMove[]> {
  const coverage = await readCoverage(view);
  return checkMoves(await readMoves(view, name, row), row, coverage);
}

/** Call before reading moves: the version vector grows with the gaps, and gaps close after their moves are stored. */
export async function readCoverage(view: View): Promise<Coverage> {
  return { held: VersionVector.from(await readOrigins(view)), gaps: await readGaps(view) };
}

export function checkMoves(stored: readonly MoveRow[], row: TagRow, coverage: Coverage): readonly CheckedMove[] {
  const rows = inCausalOrder(stored);
  const gaps = gapsAmong(rows, row.register.context, coverage);
  const unshown = stored[TAG_HISTORY_MOVES_MAX];
  // Moves are trimmed by timestamp, so one that is dated too late outlasts those that came after it.
  const followsTrimmed = (index: number): boolean => rows[index + 1] === unshown && index + 2 < rows.length;
  return movesIn(rows, winnerOf(row.register))
    .map((move) => ({ ...move, isRollback: isRollback(move.author) }))
    .map((move, index) =>
      isPredecessorTrimmed(rows, index) || followsTrimmed(index)
        ? { ...move, from: undefined, followsGap: true }
        : { ...move, followsGap: gaps.has(index) },
    )
    .filter((_, index) => rows[index] !== unshown);
}

/** After a long conflict, a move may have replaced one that is no longer kept. Its `from` then differs between nodes. */
function isPredecessorTrimmed(rows: readonly MoveRow[], index: number): boolean {
  const seen = rows[index]?.seen;
  if (rows.length < MOVES_KEPT || seen === undefined) return false;
  return !rows.slice(index + 1).some(({ dot }) => isCovered(dot, seen));
}

/** Returns the stored or implied moves, deduplicated, the latest timestamp first. */
export async function readMoves(view: View, { repo, tag }: TagName, row: TagRow): Promise<readonly MoveRow[]> {
  if (row.moves === 0) return impliedMoves(row);
  const stored = view.rows(keys.MOVES.under(repo, tag), { reverse: true });
  return withoutEarlierRepeats(await Array.fromAsync(stored, ({ value }) => decodeMove(value))).slice(0, MOVES_KEPT);
}

/** Keeps only the latest of identical re-pushes, so all nodes show the same history. `moves` are newest first. */
export function withoutEarlierRepeats(moves: readonly MoveRow[]): readonly MoveRow[] {
  return moves.filter(
    (move) => move.repeats === undefined || moves.find((other) => isSameRepeat(other, move)) === move,
  );
}

function isSameRepeat(one: Pick<MoveRow, "to" | "repeats">, other: Pick<MoveRow, "to" | "repeats">): boolean {
  return one.repeats !== undefined && one.repeats === other.repeats && one.to === other.to;
}

/**
 * Adds the new versions in `incoming` to the tag's history. `row` is the tag before the merge. Call inside
 * `Overlay.decide`. @returns the history's new row count; `undefined` if it is unchanged.
 */
export function recordMoves(rows: Overlay, name: TagName, row: TagRow, incoming: Register): number | undefined {
  const { register: before } = row;
  if (before.context.size === 0) return undefined;
  if (row.moves === 0 && Buffer.compare(encodeRegister(before), encodeRegister(incoming)) === 0) return undefined;
  const rowOf = ({ at, dot }: MoveRow): keys.Key => keys.moveRow(name.repo, name.tag, at, dot);
  const implied = impliedMoves(row);
  for (const move of implied) rows.put(rowOf(move), encodeMove(move));
  // A version that is new to this node is not in its history either.
  const isNew = (move: MoveRow): boolean => !isCovered(move.dot, before.context) || rows.at(rowOf(move)) === undefined;
  const added = movesOf(before, incoming).filter(isNew);
  for (const move of added) rows.put(rowOf(move), encodeMove(move));
  const addedCount = implied.length + added.length;
  return addedCount === 0 ? undefined : trimHistory(rows, name, row.moves + addedCount);
}

export function impliedMoves({ register, moves }: TagRow): readonly MoveRow[] {
  return moves === 0 ? movesOf(EMPTY_REGISTER, register) : [];
}

/** Returns one move for each incoming version, newest first. */
function movesOf(before: Register, incoming: Register): readonly MoveRow[] {
  const seen = seenBefore(incoming);
  const replaced = before.versions.filter(({ dot }) => isCovered(dot, seen));
  const from = targetOf(winnerOf({ versions: replaced, context: before.context }));
  return latestFirst(incoming).map((version) => ({
    dot: version.dot,
    at: version.hlc,
    author: version.author,
    from,
    to: targetOf(version),
    repeats: repeatsOf(version.value),
    seen,
    hasLost: false,
    followsExpired: false,
  }));
}

/** Returns the causal context before the register's versions were written: concurrent ones had not seen each other. */
function seenBefore({ versions, context }: Register): Context {
  const seen = new Map(context);
  for (const { dot } of versions) {
    if (dot.seq > 1) seen.set(dot.origin, Math.min(dot.seq - 1, seen.get(dot.origin) ?? 0));
    else seen.delete(dot.origin);
  }
  return seen;
}

/** If `moves` exceeds the limit, removes earlier repeats and then the oldest moves. @returns how many are left. */
export function trimHistory(rows: Overlay, { repo, tag }: TagName, moves: number): number {
  if (moves <= MOVES_KEPT + HISTORY_SLACK) return moves;
  const stored = rows.in(keys.MOVES.under(repo, tag)).map(({ value }) => decodeMove(value));
  const counted = withoutEarlierRepeats(stored.toReversed());
  const kept = new Set(counted.slice(0, MOVES_KEPT));
  for (const move of stored) if (!kept.has(move)) rows.delete(keys.moveRow(repo, tag, move.at, move.dot));
  const floor = appliedFloorIn(rows.at(keys.APPLIED_FLOOR));
  for (const { to, dot } of counted.slice(MOVES_KEPT)) {
    if (to === undefined) continue;
    // A manifest's former tags go when it is forgotten, so a later row would stay for ever.
    const isForgotten = floor.includes(dot) && rows.at(keys.MANIFESTS.row(repo, to)) === undefined;
    if (!isForgotten) rows.put(keys.FORMER_TAGS.row(repo, to, tag), new Uint8Array());
  }
  return kept.size;
}

/**
 * Moves arrive in any order, so each one's predecessor is derived from `rows` (newest first), not from the tag's value
 * on arrival. A move that no other replaced, and that a later move had not seen, has lost a conflict.
 */
function movesIn(rows: readonly MoveRow[], winner: Version | undefined): readonly Move[] {
  const replaced = rows.map(({ seen }, index) =>
    seen === undefined ? undefined : rows.slice(index + 1).find(({ dot }) => isCovered(dot, seen)),
  );
  const outcomeOf = (row: MoveRow, index: number): Move["outcome"] => {
    if (winner !== undefined && represents(row, winner)) return "current";
    if (isFromUpstream(row)) return "replaced";
    if (
      isByRetention(row) &&
      rows.some(
        (other) => other.to !== undefined && !isFromUpstream(other) && hasMissed(row, other) && hasMissed(other, row),
      )
    ) {
      return "conflict-lost";
    }
    const isUnseen = rows
      .slice(0, index)
      .some((later) => !isByRetention(later) && !isFromUpstream(later) && hasMissed(later, row));
    return row.hasLost || (isUnseen && !replaced.includes(row)) ? "conflict-lost" : "replaced";
  };
  return rows.map((row, index) => {
    const { at, author, to } = row;
    const before = replaced[index];
    return { at, author, from: before === undefined ? row.from : before.to, to, outcome: outcomeOf(row, index) };
  });
}

/** With a skewed clock, the history may keep an earlier repeat of a push, which then represents the later ones. */
function represents(row: MoveRow, version: Version): boolean {
  return (
    sameDot(version.dot, row.dot) || isSameRepeat(row, { to: targetOf(version), repeats: repeatsOf(version.value) })
  );
}

function hasMissed({ seen }: MoveRow, other: MoveRow): boolean {
  return seen !== undefined && !isCovered(other.dot, seen);
}

function isByRetention({ to, author }: MoveRow): boolean {
  return to === undefined && author.actor.startsWith(RETENTION_ACTOR_PREFIX);
}
