/** For an even count, returns the upper of the two middle values. Returns 0 for an empty list. */
export function upperMedianOf(values: readonly number[]): number {
  return values.toSorted((left, right) => left - right)[Math.floor(values.length / 2)] ?? 0;
}
