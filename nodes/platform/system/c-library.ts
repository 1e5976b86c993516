/**
 * Loads glibc functions through the experimental `node:ffi`. They are all optional: callers must still work without
 * that module or with another libc.
 */
import type { DynamicLibraryResult, FunctionDefinitions } from "node:ffi";

const LIBRARY = "libc.so.6";

/** Returns `undefined` if any function is unavailable. A wrong signature crashes the process at the first call. */
export function cFunctions<const Signatures extends FunctionDefinitions>(
  signatures: Signatures,
): DynamicLibraryResult<Signatures>["functions"] | undefined {
  try {
    return process.getBuiltinModule("node:ffi").dlopen(LIBRARY, signatures).functions;
  } catch {
    return undefined;
  }
}

/** Returns the address of the first byte. Call it only if `cFunctions` has succeeded. */
export function addressOf(bytes: Uint8Array): bigint {
  return process.getBuiltinModule("node:ffi").getRawPointer(bytes);
}
