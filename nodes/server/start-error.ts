import { CredentialsError } from "../platform/bucket/credentials-error.ts";
import { DataDirectoryError } from "../platform/files/data-directory-error.ts";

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

/** Turns the failure to open the data directory at `path`, or its blob store, into a `StartError`. */
export async function explainOpenFailure<Opened>(path: string, opening: Promise<Opened>): Promise<Opened> {
  try {
    return await opening;
  } catch (cause) {
    if (cause instanceof CredentialsError) {
      throw new StartError({ kind: "usage", what: cause.message, where: undefined, hint: cause.hint, cause });
    }
    if (!(cause instanceof DataDirectoryError)) throw cause;
    const [what = cause.message, hint = "choose another directory with `data:`"] = cause.message.split("; ");
    throw new StartError({ kind: "conflict", what, where: path, hint, cause });
  }
}
