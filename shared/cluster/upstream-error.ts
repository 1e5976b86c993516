/**
 * `unreachable` includes timeouts and 5xx. `denied` is the upstream's 401 or 403, which Docker Hub also answers for a
 * repository that does not exist. `invalid` is an answer that cannot be used, or an address that must not be dialled.
 */
export const UPSTREAM_FAILURES = ["unreachable", "limited", "denied", "missing", "invalid"] as const;

export type UpstreamFailure = (typeof UPSTREAM_FAILURES)[number];

/** The message is shown to clients, so it holds no credential and no presigned URL. */
export class UpstreamError extends Error {
  override readonly name = "UpstreamError";
  readonly kind: UpstreamFailure;
  readonly retryAfterMs: number | undefined;

  constructor(kind: UpstreamFailure, message: string, retryAfterMs?: number) {
    super(message);
    this.kind = kind;
    this.retryAfterMs = retryAfterMs;
  }
}

const BLOCKED = "blocked by the security policy of ";

/** An upstream Meridian's security gate denied the pull. Marked in the message, as peers get only that and `kind`. */
export function blockedError(server: string, why: string): UpstreamError {
  return new UpstreamError("denied", `${BLOCKED}${server}: ${why}`);
}

export function isBlockedAtUpstream(error: unknown): boolean {
  return error instanceof UpstreamError && error.kind === "denied" && error.message.startsWith(BLOCKED);
}
