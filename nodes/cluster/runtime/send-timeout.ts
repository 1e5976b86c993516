import type { Timers } from "../../ports/timers.ts";

/** Passes a request's body on, and calls `onStalled` if the server takes none of it for `limitMs`. */
export async function* withSendTimeout(
  timers: Pick<Timers, "after">,
  chunks: AsyncIterable<Uint8Array>,
  limitMs: number,
  onStalled: () => void,
): AsyncGenerator<Uint8Array, void> {
  for await (const chunk of chunks) {
    const timer = timers.after(limitMs, onStalled);
    try {
      yield chunk;
    } finally {
      timer.cancel();
    }
  }
}
