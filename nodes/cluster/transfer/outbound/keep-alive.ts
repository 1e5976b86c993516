import type { Timers } from "../../../ports/timers.ts";
import { waitAtMost } from "../../runtime/deadline.ts";

const PERIOD_MS = 5_000;

/** Yields `chunks`, and empty ones in their pauses while `isQueued`, so that the reader does not time out. */
export async function* keepAliveWhileQueued(
  timers: Pick<Timers, "after">,
  chunks: AsyncIterable<Uint8Array>,
  isQueued: () => boolean,
): AsyncGenerator<Uint8Array> {
  const iterator = chunks[Symbol.asyncIterator]();
  try {
    while (true) {
      const reading = iterator.next();
      while ((await waitAtMost(timers, PERIOD_MS, reading)) === undefined) {
        if (isQueued()) yield new Uint8Array();
      }
      const next = await reading;
      if (next.done === true) return;
      yield next.value;
    }
  } finally {
    await iterator.return?.();
  }
}
