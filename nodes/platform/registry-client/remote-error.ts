/** The CLI has an exit code of the same name for each of these kinds. */
export const FAILURE_KINDS = ["failed", "usage", "notFound", "denied", "conflict", "timedOut", "unreachable"] as const;
export type FailureKind = (typeof FAILURE_KINDS)[number];

export type RemoteFailure = {
  readonly kind: FailureKind;
  /** What happened, as a sentence without a full stop. */
  readonly what: string;
  /** The request or image that failed. */
  readonly where: string | undefined;
  readonly hint: string;
  /** The HTTP status of the error response. */
  readonly status?: number | undefined;
  /** The `detail` of the response's first error. */
  readonly detail?: unknown;
  readonly cause?: unknown;
};

/** A registry, network or authentication failure. */
export class RemoteError extends Error {
  override readonly name = "RemoteError";
  readonly kind: FailureKind;
  readonly where: string | undefined;
  readonly hint: string;
  readonly status: number | undefined;
  readonly detail: unknown;

  constructor({ kind, what, where, hint, status, detail, cause }: RemoteFailure) {
    super(what, cause === undefined ? {} : { cause });
    this.kind = kind;
    this.where = where;
    this.hint = hint;
    this.status = status;
    this.detail = detail;
  }
}

/** Resolves with `undefined` if `action` throws a `RemoteError` of one of `kinds`. */
export async function unlessRemoteFails<Value>(
  kinds: readonly FailureKind[],
  action: Promise<Value>,
): Promise<Value | undefined> {
  try {
    return await action;
  } catch (cause) {
    if (cause instanceof RemoteError && kinds.includes(cause.kind)) return undefined;
    throw cause;
  }
}
