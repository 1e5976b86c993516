import { DISK_FULL_RETRY_AFTER_SECONDS, UNAVAILABLE_RETRY_AFTER_SECONDS } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";

export class OutOfSpaceError extends RegistryError {}

/** Returns the error for a client whose bytes or change do not fit on the disk. */
export function diskFull(freeBytes: number | undefined, cause?: unknown): RegistryError {
  const detail = freeBytes === undefined ? undefined : { freeBytes };
  return new OutOfSpaceError("UNAVAILABLE", detail, {
    message: "disk full",
    retryAfterSeconds: DISK_FULL_RETRY_AFTER_SECONDS,
    cause,
  });
}

/** Returns the error for a client when the process has run out of file descriptors. */
export function tooManyFiles(cause: Error): RegistryError {
  const { message } = cause;
  return new RegistryError("UNAVAILABLE", undefined, {
    message,
    retryAfterSeconds: UNAVAILABLE_RETRY_AFTER_SECONDS,
    cause,
  });
}
