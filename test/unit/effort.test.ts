import { expect, test } from "vitest";
import { evenlySpaced } from "../support/runner/effort.ts";
import { sampleNumber } from "../support/runner/sample-number.ts";

test.for([
  [82, 2],
  [43, 2],
  [76, 8],
  [3, 5],
] as const)("samples of %i cases have the size %i or hold all, and together reach every case", ([length, count]) => {
  const cases = Array.from({ length }, (_, index) => index);

  const samples = cases.map((offset) => evenlySpaced(cases, count, offset));

  expect(new Set(samples.map((one) => one.length))).toEqual(new Set([Math.min(count, length)]));
  expect(new Set(samples.flat())).toEqual(new Set(cases));
});

test("the sample is fixed, unless a number is given", () => {
  expect(sampleNumber(undefined)).toBe(10_654_616);
  expect(sampleNumber("")).toBe(10_654_616);
  expect(sampleNumber("17")).toBe(17);
  expect(() => sampleNumber("abc")).toThrow("SAMPLE: `abc` is not a number");
});
