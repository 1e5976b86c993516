import type { Timers } from "../ports/timers.ts";

/**
 * Makes a call with a signal that aborts after `limitMs`, or when `signal` does, until the call has ended. It does
 * without `AbortSignal.any`, whose weak references outlive each call until the next full garbage collection.
 */
export async function within<Answer>(
  timers: Timers,
  limitMs: number,
  call: (signal: AbortSignal) => Promise<Answer>,
  signal?: AbortSignal,
): Promise<Answer> {
  const deadline = new AbortController();
  const timer = timers.after(limitMs, () => deadline.abort(new Error(`no answer within ${limitMs} ms`)));
  const giveUp = (): void => deadline.abort(signal?.reason);
  if (signal?.aborted === true) giveUp();
  signal?.addEventListener("abort", giveUp);
  try {
    return await call(deadline.signal);
  } finally {
    timer.cancel();
    signal?.removeEventListener("abort", giveUp);
  }
}
