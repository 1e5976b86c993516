import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";

import { CliError, EXIT } from "../terminal/cli-error.ts";

/**
 * A relative `data` follows the working directory, so a file started from elsewhere would serve an empty registry.
 * @throws {CliError} when a new data directory would be created although one lies beside the configuration file.
 */
export function expectNoDataBeside(configFile: string, data: string): void {
  const [used, beside] = [resolve(data), resolve(dirname(configFile), data)];
  if (hasData(used) || !hasData(beside)) return;
  throw new CliError({
    exitCode: EXIT.conflict,
    what: `data: ${data} would create an empty registry in ${used}, but there is one beside the file, in ${beside}`,
    where: configFile,
    hint: `start the node in ${resolve(dirname(configFile))}, or write the absolute path of the one you mean`,
  });
}

function hasData(directory: string): boolean {
  return ["format.json", "blobs"].some((name) => existsSync(join(directory, name)));
}
