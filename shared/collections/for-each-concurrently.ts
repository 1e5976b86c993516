import { pMapIterable, pMapSkip } from "p-map";

/**
 * Runs `task` for each item, `limit` at a time. A failure stops new tasks, and is rethrown once running ones settle.
 * `items` is read lazily, so pass a copy of a collection that may change meanwhile.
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
