/**
 * `make test-all` runs a sample of every long sweep, and `make soak` runs the same tests in full. `.ci/run --full` draws
 * a new sample each time, and so comes to every case in time. A sample never holds a case that the soak leaves out.
 */
import process from "node:process";

export const IS_SOAK = process.env["MERIDIAN_SOAK"] === "1";

/** Chooses the samples of this run. `vitest.config.ts` sets it from `sample-number.ts`. */
export const SAMPLE = Number(process.env["SAMPLE"] ?? 0);

export function effort<Amount>(quick: Amount, soak: Amount): Amount {
  return IS_SOAK ? soak : quick;
}

/** Returns at most `count` evenly spaced cases, or all of them in a soak. */
export function sample<Case>(cases: readonly Case[], count: number): readonly Case[] {
  return effort(evenlySpaced(cases, count, SAMPLE), cases);
}

export function evenlySpaced<Case>(cases: readonly Case[], count: number, offset: number): readonly Case[] {
  return cases.filter((_, index) => ((index + offset) * count) % cases.length < count);
}

/** Returns `count` consecutive seeds of those from 1 to `last`, or all of them in a soak. */
export function sampleSeeds(count: number, last: number): readonly number[] {
  const first = effort(1 + (SAMPLE % (last - count + 1)), 1);
  return Array.from({ length: effort(count, last) }, (_, index) => first + index);
}
