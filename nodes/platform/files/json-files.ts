import { join } from "node:path";

import { isJsonObject, type JsonObject } from "../../../shared/encoding/json.ts";
import { unlessInvalid } from "../../../shared/unless.ts";
import { readIfExists, writeAtomically } from "./directories.ts";

/** Returns `undefined` when there is no such file, and `damaged` when it holds no JSON object. */
export async function readJson(directory: string, name: string): Promise<JsonObject | "damaged" | undefined> {
  const bytes = await readIfExists(join(directory, name));
  if (bytes === undefined) return undefined;
  const value = unlessInvalid((): unknown => JSON.parse(bytes.toString()));
  return isJsonObject(value) ? value : "damaged";
}

/** Writes the file atomically and durably. */
export async function writeJson(directory: string, name: string, value: object): Promise<void> {
  await writeAtomically(directory, name, Buffer.from(`${JSON.stringify(value)}\n`));
}
