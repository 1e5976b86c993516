import type { Static, TSchema } from "typebox";
import { Check } from "typebox/schema";
import { parseJson } from "../encoding/json.ts";
import { unlessInvalid } from "../unless.ts";

/** Limits for a signature, which has about 100 values. Tens of thousands would stall the event loop. */
const LIMITS = { depthMax: 64, valuesMax: 2_000 };

export function readJson<Schema extends TSchema>(schema: Schema, bytes: Uint8Array): Static<Schema> | undefined {
  return unlessInvalid(() => validate(schema, JSON.parse(new TextDecoder().decode(bytes))));
}

/** Like `readJson`, for the parts of a signature. */
export function readSmallJson<Schema extends TSchema>(schema: Schema, bytes: Uint8Array): Static<Schema> | undefined {
  return unlessInvalid(() => validate(schema, parseJson(bytes, LIMITS.depthMax, LIMITS.valuesMax)));
}

function validate<Schema extends TSchema>(schema: Schema, json: unknown): Static<Schema> | undefined {
  const matches = (value: unknown): value is Static<Schema> => Check(schema, value);
  return matches(json) ? json : undefined;
}
