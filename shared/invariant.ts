/**
 * A bug in Meridian itself, never a failure of its environment or a client's mistake. It is never caught: the process
 * restarts.
 */
export class InvariantError extends Error {
  override readonly name = "InvariantError";
}

/** @throws {InvariantError} when `condition` is false. Write the message as the sentence that should have been true. */
export function invariant(condition: boolean, message: string): asserts condition {
  if (!condition) throw new InvariantError(message);
}

/** Compile-time exhaustiveness check for a `switch` over a union. Throws if it is reached. */
export function unreachable(value: never): never {
  throw new InvariantError(`no case is left for ${JSON.stringify(value)}`);
}
