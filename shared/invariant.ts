/** Belongs to the process, because `invariant` is called without any context. Empty in the CLI and the simulator. */
const observers = new Set<(error: InvariantError) => void>();

/**
 * A bug in Meridian itself, never a failure of its environment or a client's mistake. A `catch` passes it on, so that
 * the process restarts. It reports itself when it is created, so a `catch` that forgets cannot hide it.
 */
export class InvariantError extends Error {
  override readonly name = "InvariantError";

  constructor(message: string) {
    super(message);
    for (const observer of observers) observer(this);
  }
}

/** Calls `observer`, which must not throw, for each `InvariantError` of this thread. Returns how to stop that. */
export function observeViolations(observer: (error: InvariantError) => void): () => void {
  observers.add(observer);
  return () => void observers.delete(observer);
}

/** @throws {InvariantError} when `condition` is false. Write the message as the sentence that should have been true. */
export function invariant(condition: boolean, message: string): asserts condition {
  if (!condition) throw new InvariantError(message);
}

/** Compile-time exhaustiveness check for a `switch` over a union. Throws if it is reached. */
export function unreachable(value: never): never {
  throw new InvariantError(`no case is left for ${JSON.stringify(value)}`);
}
