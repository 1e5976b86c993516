/** Coerces unambiguous values into the form that the schema expects. */
import { IsEnum, IsItemsUnsized, IsType, type XSchema } from "typebox/schema";

import { isJsonArray, isJsonObject } from "../encoding/json.ts";
import { schemaOfKey } from "./schema-keys.ts";

const BOOLEANS: ReadonlyMap<unknown, boolean> = new Map<unknown, boolean>([
  ["true", true],
  ["1", true],
  [1, true],
  ["false", false],
  ["0", false],
  [0, false],
]);

/** Accepts `INFO` for `info`, `1` for `true`, `"8"` for `8`, and one string or nothing for a list. */
export function normalize(schema: XSchema, value: unknown): unknown {
  if (typeof schema === "boolean") return value;
  if (IsEnum(schema)) return schema.enum.find((word) => lowerCase(word) === lowerCase(value)) ?? value;
  if (IsItemsUnsized(schema)) {
    const list = typeof value === "string" ? [value] : (value ?? []);
    return isJsonArray(list) ? list.map((item) => normalize(schema.items, item)) : value;
  }
  const type = IsType(schema) ? schema.type : undefined;
  if (type === "boolean") return BOOLEANS.get(lowerCase(value)) ?? value;
  if (type === "integer" && typeof value === "string" && /^[0-9]{1,15}$/.test(value)) return Number(value);
  if (type !== "object" || !isJsonObject(value)) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [key, normalize(schemaOfKey(schema, key), inner)]),
  );
}

function lowerCase(value: unknown): unknown {
  return typeof value === "string" ? value.toLowerCase() : value;
}
