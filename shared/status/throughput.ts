/** The placeholder for an unknown throughput, or for a time estimate that depends on one. */
export const NOT_MEASURED = "not measured";

export type LinkThroughput = {
  readonly sourceRegion: string;
  readonly targetRegion: string;
  readonly throughputBytesPerSecond?: number | undefined;
};

/**
 * Returns the best rate that a node of `target` has measured from one of `source`. The rates are not added up, because
 * they may measure the same link at different times.
 */
export function throughputBetween(
  links: readonly LinkThroughput[],
  source: string,
  target: string,
): number | undefined {
  const rates = links
    .filter(({ sourceRegion, targetRegion }) => sourceRegion === source && targetRegion === target)
    .flatMap(({ throughputBytesPerSecond }) => throughputBytesPerSecond ?? []);
  return rates.length === 0 ? undefined : Math.max(...rates);
}
