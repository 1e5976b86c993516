/** Finds the word of a list that somebody probably meant, by edit distance. */

/**
 * Maximum length of words that are compared: longer ones are not typing errors, and the cost grows with the product of
 * the lengths.
 */
const WORD_LENGTH_MAX = 64;

/**
 * Returns the candidate that the fewest edits turn into `word`, the first of equals, or `undefined` when none is near.
 * Ignores case.
 */
export function nearestTo(word: string, candidates: Iterable<string>): string | undefined {
  if (word.length > WORD_LENGTH_MAX) return undefined;
  let nearest: string | undefined;
  let fewest = Math.max(1, Math.floor(word.length / 3)) + 1;
  for (const candidate of candidates) {
    if (candidate.length > WORD_LENGTH_MAX) continue;
    const edits = editsBetween(word.toLowerCase(), candidate.toLowerCase());
    if (edits < fewest) [nearest, fewest] = [candidate, edits];
  }
  return nearest;
}

/** Counts the letters to insert, delete, replace, or swap with their neighbour (optimal string alignment). */
export function editsBetween(left: string, right: string): number {
  let older: readonly number[] = [];
  let previous: readonly number[] = Array.from({ length: right.length + 1 }, (_, column) => column);
  for (let row = 1; row <= left.length; row += 1) {
    const current = [row];
    for (let column = 1; column <= right.length; column += 1) {
      const isSame = left[row - 1] === right[column - 1];
      const isSwap = left[row - 1] === right[column - 2] && left[row - 2] === right[column - 1];
      current[column] = Math.min(
        at(previous, column) + 1,
        at(current, column - 1) + 1,
        at(previous, column - 1) + (isSame ? 0 : 1),
        row > 1 && column > 1 && isSwap ? at(older, column - 2) + 1 : Infinity,
      );
    }
    older = previous;
    previous = current;
  }
  return at(previous, right.length);
}

function at(costs: readonly number[], column: number): number {
  return costs[column] ?? Infinity;
}
