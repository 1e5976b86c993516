/** Disk failures that callers must handle in a specific way. All others are ordinary errors. */
import { UNAVAILABLE_RETRY_AFTER_SECONDS } from "./limits.ts";
import { RegistryError } from "./oci/errors.ts";

/** The disk is full. What was written before is still there. */
export class DiskFullError extends Error {
  override readonly name = "DiskFullError";
}

/**
 * A sync failed, or the disk reported an error of its own on any call, and data that it had accepted may be gone. The
 * node must stop writing, and never retry a sync: it would succeed although the pages are gone. Known as "fsyncgate".
 */
export class DurabilityError extends Error {
  override readonly name = "DurabilityError";
}

/**
 * The process or the machine has reached its limit of open files. Nothing was lost, and a retry succeeds once some
 * files are closed.
 */
export class TooManyFilesError extends Error {
  override readonly name = "TooManyFilesError";
}

/** A remote blob store is down, throttling or denying access. No blob counts as lost, and the node is not fenced. */
export class BlobStoreUnavailableError extends RegistryError {
  constructor(reason: string, cause?: unknown) {
    const message = `the blob store is unavailable: ${reason}`;
    super("UNAVAILABLE", undefined, { message, retryAfterSeconds: UNAVAILABLE_RETRY_AFTER_SECONDS, cause });
  }
}
