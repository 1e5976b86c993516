import { describe, expect, test } from "vitest";
import { isInSuite, matches, PATTERNS, suiteOf } from "./support/runner/suites.ts";
import { listFiles, readSources, readText } from "./support/tidy/source-file.ts";

const tests = listFiles().filter((file) => file.endsWith(".test.ts"));
const basic = tests.filter((file) => isInSuite(file, "basic"));

/** Integration and simulation have a folder for each area; any other kind is one area. */
function areaOf(file: string): string {
  return /^test\/((?:integration|simulation)\/[^/]+|[^/]+)\//.exec(file)?.[1] ?? "tidy";
}

describe("make test", () => {
  test("has no test that declares a need", () => {
    const candidates = tests.filter((file) => readText(file).includes("needs("));
    const needing = readSources(candidates).filter(({ scan }) => /(?<![.\w$])needs\(/.test(scan.code));

    expect(needing.map(({ path }) => path)).toContain("test/torture/power-cut.test.ts");
    expect(needing.map(({ path }) => path).filter((path) => basic.includes(path))).toEqual([]);
  });

  test("touches every area but those that need root or other programs, and the fuzzer", () => {
    const touched = new Set(basic.map((file) => areaOf(file)));

    const untouched = new Set(tests.map((file) => areaOf(file))).difference(touched);

    expect([...untouched].toSorted()).toEqual(["containers", "fuzz", "keycloak", "kubernetes", "torture"]);
  });

  test("names no file that is gone", () => {
    const names = PATTERNS.flatMap((pattern) => {
      const [, before = pattern, choices = "", after = ""] = /^(.*)\{(.*)\}(.*)$/.exec(pattern) ?? [];
      return choices.split(",").map((choice) => `${before}${choice}${after}`);
    });

    expect(names.filter((name) => !tests.some((file) => matches(file, name)))).toEqual([]);
  });

  test("and make test-rest run every file once", () => {
    const rest = tests.filter((file) => isInSuite(file, "rest"));

    expect([...basic, ...rest].toSorted()).toEqual(tests.toSorted());
  });

  test.each([
    [{}, "basic"],
    [{ SAMPLE: "7", FILES: "", REQUIRE_ROOT: "" }, "basic"],
    [{ FILES: "test/e2e" }, "all"],
    [{ REQUIRE_DOCKER: "1" }, "all"],
    [{ REQUIRE_TOOLS: "1" }, "all"],
  ])("with %o chooses the suite %s", (variables, suite) => {
    expect(suiteOf({ MERIDIAN_SUITE: "basic", ...variables })).toBe(suite);
  });
});
