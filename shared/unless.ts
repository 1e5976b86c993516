/** Converts an expected exception into `undefined`. */

type ErrorClass = abstract new (...args: never[]) => Error;

/** Returns `undefined` when `work` throws an `expected`. Any other failure passes through. */
export function unlessThrows<Value>(expected: ErrorClass, work: () => Value): Value | undefined {
  try {
    return work();
  } catch (cause) {
    if (cause instanceof expected) return undefined;
    throw cause;
  }
}

/** Returns `undefined` when `parse` throws at all: for parsers that have no specific error class. */
export function unlessInvalid<Value>(parse: () => Value): Value | undefined {
  try {
    return parse();
  } catch {
    return undefined;
  }
}
