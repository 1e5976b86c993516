/** Each deliberate bug replaces a piece of source text. A change to that text must include the bug, too. */
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { DELIBERATE_BUGS } from "./support/bugs/deliberate-bugs.ts";
import { CHANGES } from "./support/bugs/torture-bugs.ts";

const ROOT = new URL("..", import.meta.url);
const BUGS_MIN = 30;

test("every deliberate bug matches exactly one place in its source file", () => {
  const misfits = [...DELIBERATE_BUGS, ...CHANGES].flatMap(({ name, also = [], ...first }) =>
    [first, ...also].flatMap(({ file, correct }) => {
      const places = readFileSync(fileURLToPath(new URL(file, ROOT)), "utf8").split(correct).length - 1;
      return places === 1 ? [] : [`${name}: fits ${places} places of ${file}: ${correct}`];
    }),
  );

  expect(misfits).toEqual([]);
});

test("there are at least thirty of them, each with a unique name", () => {
  expect(new Set(DELIBERATE_BUGS.map(({ name }) => name)).size).toBe(DELIBERATE_BUGS.length);
  expect(DELIBERATE_BUGS.length).toBeGreaterThanOrEqual(BUGS_MIN);
});
