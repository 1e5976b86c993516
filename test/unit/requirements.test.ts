import { describe, expect, test } from "vitest";
import type { Availability } from "../support/runner/requirements.ts";
import { answer } from "../support/runner/requirements.ts";
import { lackedBy, skipLine } from "../support/runner/requirements-reporter.ts";

const THERE: Availability = { available: true, reason: "" };
const MISSING: Availability = { available: false, reason: "not installed" };

describe("a requirement of a test", () => {
  test("may be missing, and the test is then skipped", () => {
    expect(answer("docker", MISSING, {})).toEqual(MISSING);
    expect(answer("docker", MISSING, { REQUIRE_ROOT: "1", REQUIRE_DOCKER: "0" })).toEqual(MISSING);
  });

  test("must be met where a variable demands it", () => {
    expect(answer("docker", THERE, { REQUIRE_DOCKER: "1" })).toEqual(THERE);
    expect(() => answer("docker", MISSING, { REQUIRE_DOCKER: "1" })).toThrow(
      "REQUIRE_DOCKER=1, but docker is missing: not installed",
    );
    expect(() => answer("root", MISSING, { REQUIRE_ROOT: "1" })).toThrow("REQUIRE_ROOT=1, but root is missing");
  });

  test("is named when a test is skipped because of it", () => {
    expect(lackedBy(["skopeo", "root"], () => MISSING).map((name) => skipLine(name, MISSING))).toEqual([
      "skopeo: not installed; apt-get install skopeo",
      "root: not installed; run as root",
    ]);
  });

  test("does not excuse a skip that names no requirement, or one that is met", () => {
    expect(lackedBy([], () => MISSING)).toEqual([]);
    expect(lackedBy(["docker"], () => THERE)).toEqual([]);
  });
});
