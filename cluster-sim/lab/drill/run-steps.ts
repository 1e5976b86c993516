import { setTimeout as sleep } from "node:timers/promises";
import type { DrillStep } from "./drill-file.ts";
import type { Expectation } from "./expectation.ts";

const POLL_MS = 100;

export type CheckResult = {
  readonly text: string;
  readonly isMet: boolean;
  /** Of an `rpo` expectation: the rules whose RPO is unbounded, if there are any. */
  readonly unboundedRules?: readonly string[];
};
export type StepResult = CheckResult & { readonly kind: DrillStep["kind"]; readonly atMs: number };

export type DrillTarget = {
  /** Time since the start of the drill. */
  readonly nowMs: () => number;
  readonly perform: (words: readonly string[]) => Promise<string>;
  readonly check: (expectation: Expectation, withinMs: number) => Promise<CheckResult>;
  readonly onStep: (result: StepResult) => void;
};

/** Runs the steps in order, none before its time. A failed expectation does not stop the later ones. */
export async function runSteps(
  steps: readonly DrillStep[],
  target: DrillTarget,
  signal: AbortSignal,
): Promise<readonly StepResult[]> {
  const results: StepResult[] = [];
  for (const step of steps) {
    const waitMs = Math.max((step.atMs ?? 0) - target.nowMs(), step.afterMs ?? 0);
    if (waitMs > 0) await sleep(waitMs, undefined, { signal });
    const verdict =
      step.kind === "command"
        ? { text: await target.perform(step.words), isMet: true }
        : await target.check(step.expectation, step.withinMs);
    const result = { atMs: target.nowMs(), ...verdict, kind: step.kind };
    results.push(result);
    target.onStep(result);
  }
  return results;
}

/** Repeats `holds`, at least once. Returns how long it took to become true; `undefined` if that was over `withinMs`. */
export async function timeUntil(
  holds: () => Promise<boolean>,
  withinMs: number,
  signal: AbortSignal,
): Promise<number | undefined> {
  const startedMs = performance.now();
  for (;;) {
    const isMet = await holds();
    // A check may take seconds, and what it saw may have become true only at its end.
    const tookMs = Math.round(performance.now() - startedMs);
    if (tookMs > withinMs) return undefined;
    if (isMet) return tookMs;
    await sleep(POLL_MS, undefined, { signal });
  }
}
