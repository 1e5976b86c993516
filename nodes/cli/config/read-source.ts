import { open } from "node:fs/promises";
import { buffer } from "node:stream/consumers";

import { YAML_BYTES_MAX } from "../../../shared/yaml/read-yaml.ts";
import { fileFailure } from "../terminal/file-failure.ts";

/** Reads a YAML file up to one byte past the size limit, so the parser detects the excess. @throws {CliError} */
export async function readYamlSource(path: string): Promise<Uint8Array> {
  try {
    await using file = await open(path);
    return await buffer(file.createReadStream({ end: YAML_BYTES_MAX }));
  } catch (cause) {
    throw fileFailure(cause, path);
  }
}
