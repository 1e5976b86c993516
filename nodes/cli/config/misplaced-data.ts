import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";

import { CliError, EXIT } from "../terminal/cli-error.ts";

/**
 * `data` is relative to the working directory, so starting from the wrong one would serve an empty registry.
 * @throws {CliError} if a new data directory would be created while one exists next to the configuration file.
 */
export function expectNoMisplacedData(configFile: string, data: string): void {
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
