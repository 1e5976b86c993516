import type { Timers } from "../../ports/timers.ts";

/** Calls `visit` for each item, and yields to the event loop whenever the time slice is used up. */
export async function forEachYielding<Item>(
  timers: Pick<Timers, "yieldIfDue">,
  items: Iterable<Item>,
  visit: (item: Item) => unknown,
): Promise<void> {
  for (const item of items) {
    visit(item);
    const pause = timers.yieldIfDue();
    if (pause !== undefined) await pause;
  }
}
