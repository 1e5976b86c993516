import { formatSize } from "../../../shared/format.ts";
import { DISK_FULL_RETRY_AFTER_SECONDS, UNAVAILABLE_RETRY_AFTER_SECONDS } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";

export class OutOfSpaceError extends RegistryError {}

/** Returns the error for a client whose bytes or change the disk itself has refused. */
export function diskFull(cause: unknown): RegistryError {
  return new OutOfSpaceError("UNAVAILABLE", undefined, {
    message: "disk full",
    retryAfterSeconds: DISK_FULL_RETRY_AFTER_SECONDS,
    cause,
  });
}

/** Returns the error for a need that the disk's account refuses. `availableBytes` includes what can be reclaimed. */
export function doesNotFit(detail: Record<"neededBytes" | "availableBytes" | "freeBytes", number>): RegistryError {
  const [needed, available] = [formatSize(detail.neededBytes), formatSize(detail.availableBytes)];
  return new OutOfSpaceError("UNAVAILABLE", detail, {
    message: `disk full: needs ${needed === available ? "more than" : "at least"} ${needed}, has room for ${available}`,
    retryAfterSeconds: DISK_FULL_RETRY_AFTER_SECONDS,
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
