/** Navigates the mappings of a JSON Schema. */
import { IsAdditionalProperties, IsPatternProperties, IsProperties, type XSchema } from "typebox/schema";
import { isJsonObject } from "../encoding/json.ts";

export type SchemaLeaf = { readonly path: readonly string[]; readonly schema: object };

/** Lists every key whose value is not itself a mapping of known keys. */
export function leavesOf(schema: XSchema, path: readonly string[] = []): readonly SchemaLeaf[] {
  if (typeof schema === "boolean") return [];
  if (!IsProperties(schema)) return [{ path, schema }];
  return Object.entries(schema.properties).flatMap(([key, inner]) => leavesOf(inner, [...path, key]));
}

/** Returns the schema of the value at `key`: `false` when the key is not allowed, `true` when any value is. */
export function schemaOfKey(schema: object, key: string): XSchema {
  if (IsProperties(schema) && Object.hasOwn(schema.properties, key)) return schema.properties[key] ?? true;
  const patterns = IsPatternProperties(schema) ? Object.entries(schema.patternProperties) : [];
  const matching = patterns.find(([pattern]) => new RegExp(pattern, "u").test(key));
  return matching?.[1] ?? (IsAdditionalProperties(schema) ? schema.additionalProperties : true);
}

/** Returns the value at the path of a leaf; `undefined` if it or a mapping above it is absent. */
export function valueAt(root: unknown, path: readonly string[]): unknown {
  return path.reduce((value, key) => (isJsonObject(value) ? value[key] : undefined), root);
}
