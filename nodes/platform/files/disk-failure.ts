/**
 * Classifies file system errors. A full disk is transient: nothing was lost, and the call may be retried once space is
 * freed. Running out of file descriptors is transient too. An I/O error, or a file system that the kernel has remounted
 * read-only, means that the disk is failing: earlier writes may be lost as well, whichever call got the error. The
 * caller handles all other errors, such as EEXIST and ENOENT.
 */
import { DiskFullError, DurabilityError, TooManyFilesError } from "../../../shared/disk-errors.ts";
import { codeOf } from "../system/system-error.ts";

const FULL: ReadonlySet<string> = new Set(["ENOSPC", "EDQUOT"]);
const NO_DESCRIPTOR: ReadonlySet<string> = new Set(["EMFILE", "ENFILE"]);
const FAILING: ReadonlySet<string> = new Set(["EIO", "EROFS"]);

/**
 * Runs a file system call and classifies its error. `operation` describes the call in the message.
 * @throws {DiskFullError}, {TooManyFilesError} or {DurabilityError}; any other error passes through.
 */
export async function withDiskErrors<T>(operation: string, call: () => Promise<T>): Promise<T> {
  try {
    return await call();
  } catch (cause) {
    throw classifyDiskError(operation, cause);
  }
}

/** Like `withDiskErrors`, for an error that was caught elsewhere. */
export function classifyDiskError(operation: string, cause: unknown): unknown {
  const code = codeOf(cause) ?? "";
  if (FULL.has(code)) return new DiskFullError(`no space left for ${operation}`, { cause });
  if (FAILING.has(code)) return new DurabilityError(`disk error on ${operation} (${code})`, { cause });
  return classifyOpenError(cause);
}

/** Turns EMFILE and ENFILE into a {@link TooManyFilesError}, and returns other errors unchanged. */
export function classifyOpenError(cause: unknown): unknown {
  if (!NO_DESCRIPTOR.has(codeOf(cause) ?? "")) return cause;
  return new TooManyFilesError("too many files are open", { cause });
}
