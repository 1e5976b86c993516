import { expect, test } from "vitest";
import { exclusionsOf, haveDifferentExclusions } from "../../../../shared/auth/key-exclusions.ts";

function key(evictions: Record<string, number>, memberKeys: Record<string, number> = {}) {
  return { excludes: { evictions, memberKeys } };
}

test("a key inherits the highest record of each name from the keys that it replaces", () => {
  const keys = [key({ a: 3, b: 1 }, { "c old": 5 }), undefined, {}, key({ a: 1, b: 2 }, { "c new": 9 })];

  expect(exclusionsOf(keys)).toEqual({ evictions: { a: 3, b: 2 }, memberKeys: { "c old": 5, "c new": 9 } });
});

test.for([
  ["a single key", [key({ a: 1 })], false],
  ["two that exclude different nodes", [key({ a: 1 }), key({ b: 1 })], true],
  ["two of which one knows a later eviction", [key({ a: 1 }), key({ a: 3 })], true],
  ["two of which one knows a replaced node", [key({}), key({}, { "a new": 1 })], true],
  ["two of which one is of an earlier release", [key({ a: 1 }), {}], true],
  ["two that exclude nobody, one of an earlier release", [key({}), {}], false],
  ["two that list the same nodes in another order", [key({ a: 1, b: 1, c: 1 }), key({ c: 1, a: 1, b: 1 })], false],
] as const)("concurrent keys differ only if they exclude different machines: %s", ([, keys, areDifferent]) => {
  expect(haveDifferentExclusions(keys)).toBe(areDifferent);
});
