import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { messageOf } from "../../../shared/oci/errors.ts";
import { codeOf } from "../../platform/system/system-error.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";

/** Long enough for a node to recover its data, or for all of it to change owner. */
const RUN_MS_MAX = 30 * 60_000;

/** Runs the words of `command`, followed by `paths`, and returns the output. @throws {CliError} with `hint`. */
export async function runProgram(command: string, hint: string, ...paths: readonly string[]): Promise<string> {
  const [program = "", ...words] = command.split(" ");
  try {
    return (await promisify(execFile)(program, [...words, ...paths], { timeout: RUN_MS_MAX })).stdout;
  } catch (cause) {
    const what = codeOf(cause) === "ENOENT" ? `${program} is not installed` : messageOf(cause).trim();
    throw new CliError({ exitCode: EXIT.failed, what, where: undefined, hint, cause });
  }
}
