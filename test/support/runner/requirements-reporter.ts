/**
 * Reports at the end of a test run what failed, what was skipped and why, and writes the counts to a file for other
 * programs. A skip that no missing requirement explains is a test that someone switched off, and fails the run.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import path from "node:path";
import process from "node:process";
import type { Reporter, TestModule, Vitest } from "vitest/node";
import type { Availability, RequirementName } from "./requirements.ts";
import { isRequirementName, probe, REQUIREMENTS } from "./requirements.ts";

type Counts = { readonly passed: number; readonly failed: number; readonly skipped: number };

/** Returns the requirements among a test's tags that the machine lacks. Without any, nothing explains a skip. */
export function lackedBy(
  tags: readonly string[],
  has: (name: RequirementName) => Availability = probe,
): readonly RequirementName[] {
  return tags.filter((tag) => isRequirementName(tag)).filter((name) => !has(name).available);
}

export function skipLine(name: RequirementName, { reason }: Availability): string {
  return `${name}: ${reason}; ${REQUIREMENTS[name].remedy}`;
}

/** Counts a file that could not be collected, or a suite whose hook failed, as one failure: it hides any number. */
function countsOf(modules: readonly TestModule[], unhandledErrors: number): Counts {
  let passed = 0;
  let failed = unhandledErrors;
  let skipped = 0;
  for (const module of modules) {
    let failedHere = 0;
    for (const test of module.children.allTests()) {
      const { state } = test.result();
      if (state === "passed") passed += 1;
      else if (state === "skipped") skipped += 1;
      else failedHere += 1;
    }
    failed += module.ok() ? failedHere : Math.max(failedHere, 1);
  }
  return { passed, failed, skipped };
}

export class RequirementsReporter implements Reporter {
  #isFiltered = false;

  onInit(vitest: Vitest): void {
    this.#isFiltered = vitest.config.testNamePattern !== undefined;
  }

  onTestRunEnd(modules: readonly TestModule[], unhandledErrors: readonly unknown[]): void {
    const counts = countsOf(modules, unhandledErrors.length);
    const countsFile = process.env["MERIDIAN_TEST_COUNTS"];
    if (countsFile !== undefined && countsFile !== "") {
      mkdirSync(path.dirname(countsFile), { recursive: true });
      writeFileSync(countsFile, `${JSON.stringify(counts)}\n`);
    }
    if (!this.#isFiltered) reportSkips(modules);
    reportFailures(modules);
  }
}

/** One line for each, because a CI service may show only the end of the output. */
function reportFailures(modules: readonly TestModule[]): void {
  for (const module of modules) {
    for (const test of module.children.allTests("failed")) {
      const why = test.result().errors?.[0]?.message.split("\n")[0] ?? "";
      process.stdout.write(`Failed: ${module.relativeModuleId} > ${test.fullName}: ${why}\n`);
    }
  }
}

function reportSkips(modules: readonly TestModule[]): void {
  const lines = new Set<string>();
  // The tests after a hook that failed count as skipped.
  for (const test of modules.flatMap((module) => (module.ok() ? [...module.children.allTests("skipped")] : []))) {
    const lacked = lackedBy(test.tags);
    for (const name of lacked) lines.add(skipLine(name, probe(name)));
    if (lacked.length > 0) continue;
    process.exitCode = 1;
    lines.add(`${test.module.relativeModuleId} > ${test.fullName}: skipped without a missing need, so this run fails`);
  }
  if (lines.size === 0) return;
  const heading = "Skipped tests need the following (REQUIRE_DOCKER=1 REQUIRE_ROOT=1 REQUIRE_TOOLS=1 forbid skips):";
  process.stdout.write(`${[heading, ...[...lines].toSorted()].join("\n  ")}\n`);
}
