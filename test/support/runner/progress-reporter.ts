/** Prints each failure and the end of each kind of test, records how long each file took, and says how to repeat the run. */
import process from "node:process";
import type { Reporter, SerializedError, TestCase, TestModule, TestSpecification } from "vitest/node";
import { IS_SOAK } from "./effort.ts";
import { type FileTime, LAST_RUN, writeTimes } from "./file-seconds.ts";
import type { Suite } from "./suites.ts";

const TARGETS: Readonly<Record<Suite, string>> = {
  basic: "test",
  gate: "test-gate",
  slow: "test-slow",
  rest: "test-rest",
  all: "test-all",
};

export class ProgressReporter implements Reporter {
  readonly #replay: string;
  readonly #filesLeft = new Map<string, number>();

  constructor(suite: Suite, sample: number) {
    const propertySeed = process.env["PROPERTY_SEED"];
    const seeds = propertySeed === undefined ? `SAMPLE=${sample}` : `SAMPLE=${sample} PROPERTY_SEED=${propertySeed}`;
    this.#replay = `make ${IS_SOAK ? "soak" : TARGETS[suite]} ${seeds}`;
  }

  onTestRunStart(files: readonly TestSpecification[]): void {
    for (const [kind, own] of Map.groupBy(files, ({ project }) => project.name)) this.#filesLeft.set(kind, own.length);
    process.stdout.write(`${files.length} files; to run the same samples again: ${this.#replay}\n`);
  }

  /** Vitest prints errors only when the whole run ends, so an interrupted run would lose them. */
  onTestCaseResult(test: TestCase): void {
    const { state, errors } = test.result();
    if (state === "failed") printFailure(`${test.module.relativeModuleId} > ${test.fullName}`, errors);
  }

  onTestModuleEnd(module: TestModule): void {
    // A failed `beforeAll` or `afterAll` is the error of no test.
    const errors = [module, ...module.children.allSuites()].flatMap((suite) => suite.errors());
    if (errors.length > 0) printFailure(module.relativeModuleId, errors);

    const { name } = module.project;
    const left = (this.#filesLeft.get(name) ?? 0) - 1;
    this.#filesLeft.set(name, left);
    if (left === 0) process.stdout.write(`${elapsed()}  ${name} ended\n`);
  }

  onTestRunEnd(modules: readonly TestModule[]): void {
    writeTimes(LAST_RUN, IS_SOAK ? [] : modules.filter(hasPassedInFull).map(timeOf));

    const failed = modules.filter((module) => !module.ok()).map(({ relativeModuleId }) => relativeModuleId);
    if (failed.length > 0) process.stdout.write(`Replay: ${this.#replay} FILES="${failed.join(" ")}"\n`);
  }
}

function printFailure(name: string, errors: readonly SerializedError[]): void {
  process.stdout.write(`${elapsed()}  failed: ${name}\n`);
  for (const { stack, message, diff } of errors) {
    process.stdout.write(`${stack ?? message}\n`);
    if (typeof diff === "string") process.stdout.write(`${diff}\n`);
  }
}

function elapsed(): string {
  return `${process.uptime().toFixed(0).padStart(5)} s`;
}

/** The time of a file that has skipped or failed a test says nothing about its cost. */
function hasPassedInFull(module: TestModule): boolean {
  return module.ok() && module.children.allTests().every((test) => test.result().state === "passed");
}

function timeOf(module: TestModule): FileTime {
  const { collectDuration, duration } = module.diagnostic();
  // `cpu-time.ts` sets it.
  const meta = module.meta();
  const cpuSeconds = "cpuSeconds" in meta ? Number(meta.cpuSeconds) : undefined;
  const seconds = (collectDuration + duration) / 1000;
  return { project: module.project.name, path: module.relativeModuleId, seconds, cpuSeconds };
}
