import type { Timers } from "../../ports/timers.ts";

const SYNC_SORT_MAX = 10_000;

/** A merge sort that yields to the event loop, and drops duplicates. */
export async function sortUnique<Text extends string>(
  timers: Pick<Timers, "yieldIfDue">,
  texts: readonly Text[],
): Promise<readonly Text[]> {
  if (texts.length <= SYNC_SORT_MAX) return [...new Set(texts)].toSorted();
  const half = Math.floor(texts.length / 2);
  const [left, right] = [await sortUnique(timers, texts.slice(0, half)), await sortUnique(timers, texts.slice(half))];
  await timers.yieldIfDue();
  // Sorting two sorted runs only merges them.
  const merged = left.concat(right).toSorted();
  await timers.yieldIfDue();
  return merged.filter((text, index) => text !== merged[index - 1]);
}
