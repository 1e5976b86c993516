/**
 * Waits for `delayMs` by means of `after`, a timer that can be cancelled. All implementations of the timers port sleep
 * this way.
 *
 * @throws the signal's reason, at once, when it aborts before `delayMs` have passed.
 */
export async function sleepWithTimer(
  after: (delayMs: number, callback: () => void) => { readonly cancel: () => void },
  delayMs: number,
  signal: AbortSignal | undefined,
): Promise<void> {
  signal?.throwIfAborted();
  const { promise, resolve } = Promise.withResolvers<"elapsed" | "aborted">();
  const timer = after(delayMs, () => resolve("elapsed"));
  const onAbort = (): void => resolve("aborted");
  signal?.addEventListener("abort", onAbort, { once: true });

  const outcome = await promise;

  timer.cancel();
  signal?.removeEventListener("abort", onAbort);
  if (outcome === "aborted") signal?.throwIfAborted();
}
