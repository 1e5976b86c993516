/** Runs `work`, or joins the call with the same key that is in `running`. Neither results nor failures are cached. */
// oxlint-disable-next-line typescript/promise-function-async -- all callers get the same promise, without a wrapper
export function singleFlight<Key, Result>(
  running: Map<Key, Promise<Result>>,
  key: Key,
  work: () => Promise<Result>,
): Promise<Result> {
  return running.getOrInsertComputed(key, () => work().finally(() => running.delete(key)));
}
