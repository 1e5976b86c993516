import { codeOf } from "../../platform/system/system-error.ts";
import { CliError, type CliFailure, EXIT } from "./cli-error.ts";

const FAILURES: ReadonlyMap<string | undefined, Omit<CliFailure, "where" | "cause">> = new Map([
  ["ENOENT", { exitCode: EXIT.notFound, what: "no such file or directory", hint: "check the path" }],
  [
    "EEXIST",
    { exitCode: EXIT.conflict, what: "a file is already there", hint: "choose another place, or remove it first" },
  ],
  ["EACCES", { exitCode: EXIT.denied, what: "permission denied", hint: "check the owner and mode" }],
  ["EPERM", { exitCode: EXIT.denied, what: "permission denied", hint: "check the owner and mode" }],
  ["ENOTDIR", { exitCode: EXIT.failed, what: "a part of the path is not a directory", hint: "check the path" }],
  ["EISDIR", { exitCode: EXIT.failed, what: "a directory, not a file", hint: "name a file" }],
  ["ENOSPC", { exitCode: EXIT.failed, what: "the disk is full", hint: "free some space and try again" }],
]);

/** Converts a known file system error into a `CliError`. Returns other errors unchanged. */
export function fileFailure(cause: unknown, path: string): unknown {
  const failure = FAILURES.get(codeOf(cause));
  return failure === undefined ? cause : new CliError({ ...failure, where: path, cause });
}

/** Awaits `action`, which works on `path`, and passes its error through {@link fileFailure}. */
export async function withFileFailure<Value>(path: string, action: Promise<Value>): Promise<Value> {
  try {
    return await action;
  } catch (cause) {
    throw fileFailure(cause, path);
  }
}
