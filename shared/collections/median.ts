/** Of an even number of values, the upper of the two in the middle. 0 of none. */
export function upperMedianOf(values: readonly number[]): number {
  return values.toSorted((left, right) => left - right)[Math.floor(values.length / 2)] ?? 0;
}
