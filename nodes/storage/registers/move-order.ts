/**
 * Orders a tag's *moves* (writes) as they happened. They are stored and trimmed by timestamp, which gives every node the
 * same ones. But a wrong clock can date a move before one that it replaced, and a rollback must still undo the last.
 */
import { type Context, isCovered, joinContexts } from "../../../shared/crdt/register.ts";
import type { MoveRow } from "../schema/rows.ts";

/** `moves` have the latest timestamp first. Puts each before all that it had seen, and else keeps their order. */
export function inCausalOrder(moves: readonly MoveRow[]): readonly MoveRow[] {
  if (isInCausalOrder(moves)) return moves;
  const left = [...moves];
  const isUnseen = ({ dot }: MoveRow): boolean => !left.some(({ seen }) => seen !== undefined && isCovered(dot, seen));
  // Moves taken from concurrent versions overstate what they had seen, so none may be unseen.
  return moves.flatMap(() => left.splice(Math.max(0, left.findIndex(isUnseen)), 1));
}

function isInCausalOrder(moves: readonly MoveRow[]): boolean {
  let seenByOlder: Context = new Map();
  for (const { dot, seen } of moves.toReversed()) {
    if (isCovered(dot, seenByOlder)) return false;
    if (seen !== undefined) seenByOlder = joinContexts(seenByOlder, seen);
  }
  return true;
}
