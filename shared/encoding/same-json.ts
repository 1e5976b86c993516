import { isJsonObject } from "./json.ts";

/** Like `JSON.stringify`, but the order of an object's keys makes no difference. */
export function canonicalJson(value: unknown): string {
  return JSON.stringify([value], (_key, inner: unknown) =>
    isJsonObject(inner) ? Object.fromEntries(Object.entries(inner).toSorted(([a], [b]) => (a < b ? -1 : 1))) : inner,
  );
}

export function isSameJson(left: unknown, right: unknown): boolean {
  return canonicalJson(left) === canonicalJson(right);
}

/** Returns a value or a list in a form for `isSameJson` in which order and repeats make no difference. */
export function asSet(value: unknown): readonly string[] {
  return [...new Set([value].flat().map((one) => canonicalJson(one)))].toSorted();
}
