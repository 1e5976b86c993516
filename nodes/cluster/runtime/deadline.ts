import { InvariantError } from "../../../shared/invariant.ts";
import type { Timers } from "../../ports/timers.ts";
import { Notifier } from "./notifier.ts";

/**
 * Runs `call` with a signal that aborts after `timeoutMs`, or with `signal`. It avoids `AbortSignal.any`, whose weak
 * references outlive each call until the next full garbage collection.
 */
export async function withTimeout<Answer>(
  timers: Timers,
  timeoutMs: number,
  call: (signal: AbortSignal) => Promise<Answer>,
  signal?: AbortSignal,
): Promise<Answer> {
  const deadline = new AbortController();
  const timer = timers.after(timeoutMs, () => deadline.abort(new Error(`no answer within ${timeoutMs} ms`)));
  const forwardAbort = (): void => deadline.abort(signal?.reason);
  if (signal?.aborted === true) forwardAbort();
  signal?.addEventListener("abort", forwardAbort);
  try {
    return await call(deadline.signal);
  } finally {
    timer.cancel();
    signal?.removeEventListener("abort", forwardAbort);
  }
}

/** Waits for `work`, without ever cancelling it. @throws the reason of `signal` when that aborts first. */
export async function unlessAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T> {
  const aborted = Promise.withResolvers<never>();
  const onAbort = (): void => aborted.reject(signal.reason);
  if (signal.aborted) onAbort();
  signal.addEventListener("abort", onAbort);
  try {
    return await Promise.race([work, aborted.promise]);
  } finally {
    signal.removeEventListener("abort", onAbort);
  }
}

/** Resolves after `delayMs`, rounded up, or when `signal` aborts, and never rejects. */
export async function pause(timers: Timers, delayMs: number, signal: AbortSignal): Promise<void> {
  await new Notifier().nextWithin(timers, delayMs, signal);
}

/** Returns the result of `work`, or `undefined` after `timeoutMs`. The timeout does not cancel `work`. */
export async function waitAtMost<T>(
  timers: Pick<Timers, "after">,
  timeoutMs: number,
  work: Promise<T>,
): Promise<T | undefined> {
  const timeout = Promise.withResolvers<undefined>();
  const timer = timers.after(timeoutMs, () => timeout.resolve(undefined));
  return await Promise.race([work, timeout.promise]).finally(() => timer.cancel());
}

/** Leaves abandoned work, which may hang, to itself. Nobody is left to act on its failure. */
export function detach(work: Promise<unknown> | undefined): void {
  work?.catch((cause: unknown) => {
    if (cause instanceof InvariantError) throw cause;
  });
}
