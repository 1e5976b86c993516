type StartFailure = {
  readonly kind: "failed" | "usage" | "notFound" | "conflict";
  /** What happened, as a sentence without a full stop. */
  readonly what: string;
  /** The address, file or configuration key involved. */
  readonly where: string | undefined;
  readonly hint: string;
  readonly cause?: unknown;
};

/** Why a node can't start, when the operator can do something about it. */
export class StartError extends Error {
  override readonly name = "StartError";
  readonly failure: StartFailure;

  constructor(failure: StartFailure) {
    super(failure.what, { cause: failure.cause });
    this.failure = failure;
  }
}
