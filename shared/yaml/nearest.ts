/** Suggests the closest candidate for a misspelt word, by edit distance. */
import { distance } from "fastest-levenshtein";

/**
 * Maximum length of words that are compared: longer ones are not typing errors, and the cost grows with the product of
 * the lengths.
 */
const WORD_LENGTH_MAX = 64;

/**
 * Returns the candidate with the smallest edit distance to `word` (the first, in a tie), or `undefined` if none is
 * close. Ignores case.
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

/** Levenshtein distance, except that a single transposition, as in `psuh`, is one edit. */
export function editsBetween(left: string, right: string): number {
  const at = left.split("").findIndex((letter, index) => letter !== right[index]);
  const swapped = left.slice(0, at) + left.charAt(at + 1) + left.charAt(at) + left.slice(at + 2);
  return at >= 0 && swapped === right ? 1 : distance(left, right);
}
