/**
 * Validates a value with typebox and produces readable error messages. typebox reports at most eight errors, in the
 * order of the schema; validating one key at a time gives all of them, in the order of the file.
 */
import type { Static, TSchema } from "typebox";
import type { TLocalizedValidationError } from "typebox/error";
import { Check, Errors, IsItemsUnsized, IsProperties, type XSchema } from "typebox/schema";
import { isJsonArray, isJsonObject } from "../encoding/json.ts";
import { NAME_PATTERN } from "./fields.ts";
import { nearestTo } from "./nearest.ts";
import { normalize } from "./normalize.ts";
import { type KeyPath, type Problem, QUOTED_LENGTH_MAX, quoted, typeName, typeNameOf } from "./problem.ts";
import { leavesOf, schemaOfKey } from "./schema-keys.ts";

export type CheckedValue<Value> =
  | { readonly kind: "valid"; readonly value: Value }
  | { readonly kind: "invalid"; readonly problems: readonly Problem[] };

/** Bounds the work and the output for a file that is wrong throughout. */
export const PROBLEMS_MAX = 100;

/** Returns the normalized value (see `normalize`) or its problems. Defaults are not filled in. */
export function checkValue<Schema extends TSchema>(schema: Schema, raw: unknown): CheckedValue<Static<Schema>> {
  const value = normalize(schema, raw);
  if (Check(schema, value)) return { kind: "valid", value };
  return { kind: "invalid", problems: problemsIn(schema, schema, value, []).take(PROBLEMS_MAX).toArray() };
}

/** Checks a value as it is, without normalizing it. */
export function firstProblem(schema: TSchema, value: unknown): Problem | undefined {
  const [first] = problemsIn(schema, schema, value, []);
  return first;
}

function* problemsIn(root: XSchema, schema: XSchema, value: unknown, path: KeyPath): Generator<Problem> {
  if (typeof schema === "boolean") return;
  const [isValid, errors] = Errors(schema, value);
  if (isValid) return;

  let isExplained = false;
  for (const problem of problemsInside(root, schema, value, path)) {
    isExplained = true;
    yield problem;
  }
  const own = errors.filter(({ instancePath, keyword }) => instancePath === "" && keyword !== "additionalProperties");
  if (own.length > 0 || !isExplained) yield { path, message: explain(own, value) };
}

function* problemsInside(root: XSchema, schema: object, value: unknown, path: KeyPath): Generator<Problem> {
  if (isJsonArray(value) && IsItemsUnsized(schema)) {
    for (const [index, item] of value.entries()) yield* problemsIn(root, schema.items, item, [...path, index]);
  }
  if (!isJsonObject(value)) return;
  for (const [key, inner] of Object.entries(value)) {
    const known = schemaOfKey(schema, key);
    const at = [...path, key.slice(0, QUOTED_LENGTH_MAX)];
    if (known === false) yield { path: at, message: "is not a known key", nearest: nearestKey(root, schema, key) };
    else yield* problemsIn(root, known, inner, at);
  }
}

/** Returns a key of the same mapping that is spelt alike, else a key of exactly that name elsewhere. */
function nearestKey(root: XSchema, mapping: object, key: string): string | undefined {
  const sibling = nearestTo(key, IsProperties(mapping) ? Object.keys(mapping.properties) : []);
  const elsewhere = leavesOf(root).find(({ path }) => path.at(-1) === key);
  return sibling ?? elsewhere?.path.join(".");
}

/** Returns one message for a value: its first error, or the alternatives that a union accepts. */
function explain(errors: readonly TLocalizedValidationError[], value: unknown): string {
  const [first] = errors;
  if (first !== undefined && !errors.some(({ keyword }) => keyword === "anyOf")) return reword(first, value);
  const words = errors.flatMap((error) => (error.keyword === "const" ? [error.params.allowedValue] : []));
  if (words.length > 0) return `must be ${words.join(" or ")}, not ${quoted(value)}`;
  const closest = errors.find(({ keyword }) => keyword !== "type" && keyword !== "anyOf");
  return closest === undefined ? "matches none of the allowed forms" : reword(closest, value);
}

function reword(error: TLocalizedValidationError, value: unknown): string {
  const { keyword, params } = error;
  if (keyword === "type") return `must be ${[params.type].flat().map(typeName).join(" or ")}, not ${typeNameOf(value)}`;
  if (keyword === "enum") return `must be ${params.allowedValues.join(" or ")}, not ${quoted(value)}`;
  if (keyword === "required") return `must have the key ${params.requiredProperties.join(" and the key ")}`;
  if (keyword === "minimum") return `must be at least ${params.limit}, not ${quoted(value)}`;
  if (keyword === "maximum") return `must be at most ${params.limit}, not ${quoted(value)}`;
  if (keyword === "maxLength") return `must not be longer than ${params.limit} characters`;
  if (keyword === "maxItems") return `must not have more than ${params.limit} entries`;
  if ((keyword === "minLength" || keyword === "minItems") && params.limit === 1) return "must not be empty";
  if (keyword === "pattern" && params.pattern === NAME_PATTERN) {
    return `must be lower-case letters, digits and inner hyphens, not ${quoted(value)}`;
  }
  return error.message;
}
