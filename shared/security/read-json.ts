import type { Static, TSchema } from "typebox";
import { Check } from "typebox/schema";

export function readJson<Schema extends TSchema>(schema: Schema, bytes: Uint8Array): Static<Schema> | undefined {
  const matches = (json: unknown): json is Static<Schema> => Check(schema, json);
  try {
    const json: unknown = JSON.parse(new TextDecoder().decode(bytes));
    return matches(json) ? json : undefined;
  } catch {
    return undefined;
  }
}
