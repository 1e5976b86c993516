import { pMapIterable } from "p-map";

/** Yields the results of `map` in order, and runs at most `limit` items ahead of the consumer. */
export function mapAhead<Item, Result>(
  items: Iterable<Item> | AsyncIterable<Item>,
  limit: number,
  map: (item: Item) => Promise<Result>,
): AsyncIterable<Result> {
  return pMapIterable(items, map, { concurrency: limit });
}
