import { CliError, EXIT } from "../terminal/cli-error.ts";

export function damagedError(where: string, what: string, cause?: unknown): CliError {
  return new CliError({
    exitCode: EXIT.failed,
    what,
    where,
    hint: "export the image again with the tool that made it; this copy cannot be trusted",
    cause,
  });
}
