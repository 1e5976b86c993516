/** Times the rounds of a replication cell. */
import { figure, spreadOf, type WanResult } from "../harness/results.ts";
import { positive } from "../harness/variables.ts";

/** A round takes most of a minute. */
const ROUNDS_MAX = 3;
const ROUNDS_DEFAULT = 2;

export function startClock(): () => number {
  const startedMs = performance.now();
  return () => performance.now() - startedMs;
}

export async function timed(work: () => Promise<unknown>): Promise<number> {
  const elapsedMs = startClock();
  await work();
  return elapsedMs();
}

export function roundCount(): number {
  return Math.min(ROUNDS_MAX, Math.ceil(positive("ROUNDS", ROUNDS_DEFAULT)));
}

/** Prints each round as it ends. */
export async function inRounds<Times extends object>(
  measure: (round: number) => Promise<Times>,
): Promise<readonly Times[]> {
  const length = roundCount();
  return await Array.fromAsync({ length }, async (_, round) => {
    const times = await measure(round);
    const values = Object.entries(times).map(([name, value]) => `${name} ${figure(Number(value))}`);
    process.stdout.write(`round ${round + 1} of ${length}: ${values.join(", ")}\n`);
    return times;
  });
}

/** Measures our nodes and skopeo in each round, in an order that is reversed every other time. */
export async function inPairedRounds<Times extends object>(
  own: (round: number) => Promise<Times>,
  skopeo: () => Promise<number | undefined>,
): Promise<readonly (Times & { readonly skopeoMs: number })[]> {
  return await inRounds(async (round) => {
    const beforeMs = round % 2 === 1 ? await skopeo() : undefined;
    const times = await own(round);
    return { ...times, skopeoMs: beforeMs ?? (await skopeo()) ?? Number.NaN };
  });
}

/** Leaves out figures that were not measured, which are `NaN`. */
export function figuresOf<Times>(
  rounds: readonly Times[],
  figures: Readonly<Record<string, (times: Times) => number>>,
): WanResult["figures"] {
  return Object.entries(figures)
    .map(([name, read]) => ({ name, value: spreadOf(rounds.map(read)) }))
    .filter(({ value }) => !Number.isNaN(value.median));
}
