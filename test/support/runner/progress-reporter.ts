/** Prints each failure and the end of each kind of test, records how long each file took, and says how to repeat the run. */
import process from "node:process";
import type { Reporter, TestCase, TestModule, TestSpecification } from "vitest/node";
import { IS_SOAK } from "./effort.ts";
import { type FileTime, LAST_RUN, writeSeconds } from "./file-seconds.ts";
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
    if (state !== "failed") return;
    process.stdout.write(`${elapsed()}  failed: ${test.module.relativeModuleId} > ${test.fullName}\n`);
    for (const { stack, message, diff } of errors) {
      process.stdout.write(`${stack ?? message}\n`);
      if (diff !== undefined) process.stdout.write(`${diff}\n`);
    }
  }

  onTestModuleEnd({ project: { name } }: TestModule): void {
    const left = (this.#filesLeft.get(name) ?? 0) - 1;
    this.#filesLeft.set(name, left);
    if (left === 0) process.stdout.write(`${elapsed()}  ${name} ended\n`);
  }

  onTestRunEnd(modules: readonly TestModule[]): void {
    writeSeconds(LAST_RUN, new Map(modules.map((module) => [module.relativeModuleId, timeOf(module)])));

    const failed = modules.filter((module) => !module.ok()).map(({ relativeModuleId }) => relativeModuleId);
    if (failed.length > 0) process.stdout.write(`Replay: ${this.#replay} FILES="${failed.join(" ")}"\n`);
  }
}

function elapsed(): string {
  return `${process.uptime().toFixed(0).padStart(5)} s`;
}

function timeOf(module: TestModule): FileTime {
  const { collectDuration, duration } = module.diagnostic();
  // `cpu-time.ts` sets it, unless every test was skipped.
  const meta = module.meta();
  const cpuSeconds = "cpuSeconds" in meta ? Number(meta.cpuSeconds) : undefined;
  return { seconds: (collectDuration + duration) / 1000, cpuSeconds };
}
