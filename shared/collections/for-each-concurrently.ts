import { pMapIterable, pMapSkip } from "p-map";

/**
 * Runs `task` for each item, `limit` at a time. After a failure no more begin, and it is thrown once all have ended.
 * `items` is read as the work goes on, so pass a copy of a collection that may change meanwhile.
 */
export async function forEachConcurrently<Item>(
  items: Iterable<Item>,
  limit: number,
  task: (item: Item) => Promise<void>,
): Promise<void> {
  const running = new Set<Promise<void>>();
  const run = async (item: Item): Promise<typeof pMapSkip> => {
    const started = task(item);
    running.add(started);
    await started;
    running.delete(started);
    return pMapSkip;
  };
  try {
    // `pMap` would keep a result for each item.
    await Array.fromAsync(pMapIterable(items, run, { concurrency: Math.max(1, limit), preserveOrder: false }));
  } finally {
    await Promise.allSettled(running);
  }
}
