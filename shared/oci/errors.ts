import { UNAVAILABLE_RETRY_AFTER_SECONDS } from "../limits.ts";

/**
 * Reasons to refuse a request. Fourteen codes are those of distribution-spec, "Error Codes". The fifteenth,
 * `UNAVAILABLE`, is spelt as in the CNCF registry: the specification has no code for content that exists but cannot be
 * reached at the moment.
 */
export const REGISTRY_ERRORS = {
  BLOB_UNKNOWN: { status: 404, message: "blob unknown to registry" },
  BLOB_UPLOAD_INVALID: { status: 416, message: "blob upload invalid" },
  BLOB_UPLOAD_UNKNOWN: { status: 404, message: "blob upload unknown to registry" },
  DIGEST_INVALID: { status: 400, message: "provided digest did not match uploaded content" },
  MANIFEST_BLOB_UNKNOWN: { status: 400, message: "manifest references a manifest or blob unknown to registry" },
  MANIFEST_INVALID: { status: 400, message: "manifest invalid" },
  MANIFEST_UNKNOWN: { status: 404, message: "manifest unknown to registry" },
  NAME_INVALID: { status: 400, message: "invalid repository name" },
  NAME_UNKNOWN: { status: 404, message: "repository name not known to registry" },
  SIZE_INVALID: { status: 400, message: "provided length did not match content length" },
  UNAUTHORIZED: { status: 401, message: "authentication required" },
  DENIED: { status: 403, message: "requested access to the resource is denied" },
  UNSUPPORTED: { status: 405, message: "the operation is unsupported" },
  TOOMANYREQUESTS: { status: 429, message: "too many requests" },
  UNAVAILABLE: { status: 503, message: "known, but no node that has it can be reached now" },
} as const satisfies Record<string, { readonly status: number; readonly message: string }>;

export type RegistryErrorCode = keyof typeof REGISTRY_ERRORS;

/** One entry of an error response, such as one of several missing blobs. */
export type SubError = { readonly code: RegistryErrorCode; readonly detail?: unknown };

export type RegistryErrorOptions = {
  /** HTTP status, where the table's is too coarse: 413 for a manifest over the limit, 412 for a failed `If-Match`. */
  readonly status?: number;
  readonly message?: string;
  /** Seconds after which trying again makes sense; rendered as `Retry-After`. */
  readonly retryAfterSeconds?: number;
  /** Further refusals, reported in order after the first. */
  readonly others?: readonly SubError[];
  readonly cause?: unknown;
};

/** An error that the client can act on. `nodes/http/response/reply-error.ts` renders it as an OCI error. */
export class RegistryError extends Error {
  override readonly name = "RegistryError";
  readonly code: RegistryErrorCode;
  readonly status: number;
  readonly detail: unknown;
  readonly retryAfterSeconds: number | undefined;
  readonly others: readonly SubError[];

  constructor(code: RegistryErrorCode, detail?: unknown, options: RegistryErrorOptions = {}) {
    super(
      options.message ?? REGISTRY_ERRORS[code].message,
      options.cause === undefined ? {} : { cause: options.cause },
    );
    this.code = code;
    this.status = options.status ?? REGISTRY_ERRORS[code].status;
    this.detail = detail;
    this.retryAfterSeconds = options.retryAfterSeconds;
    this.others = options.others ?? [];
  }
}

/** A 503 with the usual `Retry-After`. */
export function retryableError(message: string, detail?: unknown): RegistryError {
  return new RegistryError("UNAVAILABLE", detail, { message, retryAfterSeconds: UNAVAILABLE_RETRY_AFTER_SECONDS });
}

/** Returns the message of whatever was thrown, without the name of its class. */
export function messageOf(cause: unknown): string {
  return cause instanceof Error ? cause.message : String(cause);
}

export function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}
