/** Each deliberate bug replaces a piece of source text. A change to that text must include the bug, too. */
import { describe, expect, test } from "vitest";
import { DELIBERATE_BUGS } from "./support/bugs/deliberate-bugs.ts";
import { applyChange } from "./support/bugs/source-change.ts";
import { CHANGES } from "./support/bugs/torture-bugs.ts";
import { readText } from "./support/tidy/source-file.ts";

const BUGS_MIN = 30;

test("every deliberate bug matches exactly one place in its source file", () => {
  for (const bug of [...DELIBERATE_BUGS, ...CHANGES]) {
    for (const [file, changes] of Map.groupBy([bug, ...(bug.also ?? [])], (change) => change.file)) {
      expect.soft(() => changes.reduce(applyChange, readText(file)), bug.name).not.toThrow();
    }
  }
});

test("there are at least thirty of them, each with a unique name", () => {
  expect(new Set(DELIBERATE_BUGS.map(({ name }) => name)).size).toBe(DELIBERATE_BUGS.length);
  expect(DELIBERATE_BUGS.length).toBeGreaterThanOrEqual(BUGS_MIN);
});

describe("a snippet", () => {
  const source = "function a() { go(\n  x,\n); } class B { #b() { go(x); } c = () => { undergo(y); }; }";
  const change = { file: "a.ts", correct: "go(x);", wrong: "stop();" };

  test("matches within the function that it names, however its lines are wrapped", () => {
    expect(applyChange(source, { ...change, within: "a" })).toBe(source.replace("go(\n  x,\n);", "stop();"));
    expect(applyChange(source, { ...change, within: "#b" })).toBe(source.replace("go(x);", "stop();"));
  });

  test.for([
    { case: "in two places", other: {}, error: "of a.ts, and fits 2" },
    { case: "only in other functions", other: { within: "c" }, error: "of c in a.ts, and fits 0" },
    { case: "in a function that is gone", other: { within: "d" }, error: "of d in a.ts, and fits 0" },
    { case: "as part of a longer name", other: { correct: "go(y);" }, error: "of a.ts, and fits 0" },
  ])("is refused when it matches $case", ({ other, error }) => {
    expect(() => applyChange(source, { ...change, ...other })).toThrow(error);
  });
});
