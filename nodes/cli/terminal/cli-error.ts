import { RemoteError } from "../../platform/registry-client/remote-error.ts";

/** Exit codes of all commands, for scripts. They are stable: README.md lists them, and tests check them. */
export const EXIT = {
  done: 0,
  failed: 1,
  usage: 2,
  notFound: 3,
  denied: 4,
  conflict: 5,
  partial: 6,
  timedOut: 7,
  unreachable: 8,
  /** The shell convention for SIGINT. */
  interrupted: 130,
} as const;

export type ExitCode = (typeof EXIT)[keyof typeof EXIT];

export type CliFailure = {
  readonly exitCode: ExitCode;
  /** What happened, as a sentence without a full stop. */
  readonly what: string;
  /** The address, file or image it happened at. */
  readonly where?: string | undefined;
  /** What the person can do about it; a command to type where there is one. */
  readonly hint: string;
  readonly cause?: unknown;
};

/** A failure that a person can understand and act on. */
export class CliError extends Error {
  override readonly name = "CliError";
  readonly exitCode: ExitCode;
  readonly where: string | undefined;
  readonly hint: string;

  constructor({ exitCode, what, where, hint, cause }: CliFailure) {
    super(what, cause === undefined ? {} : { cause });
    this.exitCode = exitCode;
    this.where = where;
    this.hint = hint;
  }
}

/** An invalid command line or input, with no location to report. */
export function usageError(what: string, hint: string): CliError {
  return new CliError({ exitCode: EXIT.usage, what, hint });
}

export type UserError = CliError | RemoteError;

/** Whether the user can act on the error. Anything else that a command throws is a bug. */
export function isUserError(cause: unknown): cause is UserError {
  return cause instanceof RemoteError || cause instanceof CliError;
}

export function exitCodeOf(error: UserError): ExitCode {
  return error instanceof RemoteError ? EXIT[error.kind] : error.exitCode;
}

export function hasExitCode(cause: unknown, ...exitCodes: readonly ExitCode[]): cause is UserError {
  return isUserError(cause) && exitCodes.includes(exitCodeOf(cause));
}

/** Resolves with `undefined` when `action` fails with one of `exitCodes`. */
export async function ignoreErrors<Value>(
  exitCodes: readonly ExitCode[],
  action: Promise<Value>,
): Promise<Value | undefined> {
  try {
    return await action;
  } catch (cause) {
    if (hasExitCode(cause, ...exitCodes)) return undefined;
    throw cause;
  }
}
