/**
 * Finds where a tag's history may be missing *moves* (tag writes). Between a move and the one that it seems to have
 * replaced lie the ops that its writer had seen and the earlier writer had not. Any of them may have moved the tag,
 * unless this node has applied it.
 */
import type { Origin } from "../../../shared/cluster/identity.ts";
import { type HistoryGaps, rangesOf } from "../../../shared/crdt/history-gaps.ts";
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { type Context, isCovered } from "../../../shared/crdt/register.ts";
import type { SeqRange, VersionVector } from "../../../shared/crdt/version-vector.ts";
import type { MoveRow } from "../schema/rows.ts";

export type Coverage = { readonly held: VersionVector; readonly gaps: HistoryGaps };

/**
 * `moves` are newest first, and `context` is that of their register.
 * @returns the indexes of those that may not follow the next older one directly.
 */
export function gapsAmong(moves: readonly MoveRow[], context: Context, coverage: Coverage): ReadonlySet<number> {
  const gaps = new Set<number>();
  for (const [index, move] of moves.entries()) {
    // Rows from earlier releases have no causal context (`seen`).
    const seen = move.seen ?? new Map(context).set(move.dot.origin, move.dot.seq - 1);
    const older = moves.slice(index + 1);
    const replaced = older.find(({ dot }) => isCovered(dot, seen));
    const isGap = seen.entries().some(([origin, to]) => {
      const known = older.filter(({ dot }) => dot.origin === origin && dot.seq <= to).map(({ dot }) => dot.seq);
      const from = Math.max(replaced?.seen?.get(origin) ?? 0, ...known) + 1;
      return from <= to && mayMiss(coverage, origin, { from, to }, replaced);
    });
    if (!isGap && !move.followsExpired) continue;
    const end = replaced === undefined ? moves.length - 1 : moves.indexOf(replaced);
    for (let at = index; at < end; at += 1) gaps.add(at);
  }
  return gaps;
}

/** Reports whether this node may have missed an op in `range`, written after the move `since`. */
function mayMiss({ held, gaps }: Coverage, origin: Origin, range: SeqRange, since: MoveRow | undefined): boolean {
  if (!held.coversEntry({ origin, upto: 0, beyond: [range] })) return true;
  // The timestamp alone does not show that a move came after the gap: its writer's clock may have been ahead.
  if (since !== undefined && wallMsOf(since.at) > gaps.untilMs && !gaps.preceding.includes(since.dot)) return false;
  return rangesOf(gaps.skipped.entry(origin)).some(({ from, to }) => from <= range.to && to >= range.from);
}
