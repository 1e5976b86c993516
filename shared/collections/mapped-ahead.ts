import { pMapIterable } from "p-map";

/** Yields the results of `map` in order, and works on at most `limit` items that were not asked for yet. */
export function mappedAhead<Item, Result>(
  items: Iterable<Item> | AsyncIterable<Item>,
  limit: number,
  map: (item: Item) => Promise<Result>,
): AsyncIterable<Result> {
  return pMapIterable(items, map, { concurrency: limit });
}
