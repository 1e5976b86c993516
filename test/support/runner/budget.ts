/**
 * The gate's budget of time. It counts recorded times, and not those of a run, so that a slow or busy machine fails
 * nothing.
 */
import { type FileTime, nameOf, secondsIn, type TestFile } from "./file-seconds.ts";
import { filesOf, PROJECTS } from "./projects.ts";
import type { Suite } from "./suites.ts";

/** Two or three files run at once, so with the checks and the set-up, this is about 15 minutes on two cores. */
export const BUDGET_SECONDS = 1_750;
const LONGEST_SHOWN = 10;
const HOW_TO_MOVE = "to the full run, by adding it to SLOW in test/support/runner/suites.ts";

export function filesIn(...suites: readonly Suite[]): readonly TestFile[] {
  return PROJECTS.flatMap((project) =>
    suites.flatMap((suite) => filesOf(project, suite)).map((path) => ({ project: project.name, path })),
  );
}

export function totalSeconds(files: readonly TestFile[], times: readonly FileTime[]): number {
  const secondsOf = secondsIn(times);
  return Math.round(files.reduce((sum, file) => sum + (secondsOf(file) ?? 0), 0));
}

/** Returns a message for each reason why the gate's `files` may not fit. */
export function breachesOfBudget(
  files: readonly TestFile[],
  times: readonly FileTime[],
  budgetSeconds: number,
): readonly string[] {
  if (files.length === 0) return ["The gate has no test files."];
  const secondsOf = secondsIn(times);
  const untimed = files.filter((file) => secondsOf(file) === undefined);
  const total = totalSeconds(files, times);
  const breaches: (readonly string[])[] = [];
  if (untimed.length > 0) {
    breaches.push([
      "These files are in the gate, and have no recorded time:",
      ...untimed.map((file) => `  ${nameOf(file)}`),
      "Record them on a quiet machine, and commit test/support/runner/recorded-seconds.tsv:",
      `  make test FILES="${[...new Set(untimed.map(({ path }) => path))].join(" ")}" && make test-times`,
      `Or move a file ${HOW_TO_MOVE}.`,
    ]);
  }
  if (total > budgetSeconds) {
    const longest = files.toSorted((left, right) => (secondsOf(right) ?? 0) - (secondsOf(left) ?? 0));
    breaches.push([
      `The gate's files take ${total} s, and its budget is ${budgetSeconds} s. The longest are:`,
      ...longest.slice(0, LONGEST_SHOWN).map((file) => `  ${secondsOf(file) ?? 0} s  ${nameOf(file)}`),
      "Make a file cheaper, and record its new time: make test FILES=PATH && make test-times",
      `Or move it ${HOW_TO_MOVE}.`,
    ]);
  }
  return breaches.map((lines) => lines.join("\n"));
}
