import type { Timers } from "../../ports/timers.ts";

/** A synchronous loop that yields to the event loop when it has run for long. */
export async function visitAll<Item>(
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
