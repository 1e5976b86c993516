/** Runs before every test file. `toEqual` compares buffers byte by byte in JavaScript, at half a second for a mebibyte. */
import { expect } from "vitest";

const IS_ADDED = Symbol.for("meridian.equal-bytes");

/** Leaves every other case to the runner, which also describes the difference. */
function areEqualBuffers(left: unknown, right: unknown): true | undefined {
  return (Buffer.isBuffer(left) && Buffer.isBuffer(right) && left.equals(right)) || undefined;
}

// Files share a process, and the runner keeps every tester that it is given.
if (!(IS_ADDED in globalThis)) expect.addEqualityTesters([areEqualBuffers]);
Object.assign(globalThis, { [IS_ADDED]: true });
