/**
 * What it means when a call to the disk fails. A lack of room passes: nothing was lost, and the call may be
 * tried again when some was freed. An input-output error, or a file system that the kernel has made read-only, is a
 * verdict on the disk: earlier writes may be lost as well, whichever call got the error. Too many open files say
 * nothing about the disk, and pass like a full one. Everything else (a name that exists, a missing folder) is for the
 * caller to handle.
 */
import { DiskFullError, DurabilityError, TooManyFilesError } from "../../../shared/disk-errors.ts";
import { codeOf } from "../system/system-error.ts";

const FULL: ReadonlySet<string> = new Set(["ENOSPC", "EDQUOT"]);
const NO_DESCRIPTOR: ReadonlySet<string> = new Set(["EMFILE", "ENFILE"]);
const FAILING: ReadonlySet<string> = new Set(["EIO", "EROFS"]);

/**
 * Makes a call to the disk, which `doing` names in the errors.
 * @throws {DiskFullError}, {TooManyFilesError} or {DurabilityError}; any other error passes through.
 */
export async function usingDisk<T>(doing: string, call: () => Promise<T>): Promise<T> {
  try {
    return await call();
  } catch (cause) {
    throw failureOf(doing, cause);
  }
}

/** Like `usingDisk`, for an error that was caught elsewhere. */
export function failureOf(doing: string, cause: unknown): unknown {
  const code = codeOf(cause) ?? "";
  if (FULL.has(code)) return new DiskFullError(`no space left for ${doing}`, { cause });
  if (FAILING.has(code)) return new DurabilityError(`disk error on ${doing} (${code})`, { cause });
  return withoutDescriptor(cause);
}

/** Returns `cause`, or a {@link TooManyFilesError} if that is why no file could be opened. */
export function withoutDescriptor(cause: unknown): unknown {
  if (!NO_DESCRIPTOR.has(codeOf(cause) ?? "")) return cause;
  return new TooManyFilesError("too many files are open", { cause });
}
