/** Buckets in seconds, from a cached read to a push on a slow link. */
export const REQUEST_BUCKETS = [
  0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60,
] as const;
/** Buckets in seconds for one fsync, from a fast disk to one that is about to fail. */
export const FSYNC_BUCKETS = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5] as const;
/** Buckets in seconds, from one hop between neighbours to a healed partition. */
export const REPLICATION_BUCKETS = [0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 1800, 7200, 43200] as const;
export const BATCH_BUCKETS = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512] as const;

export type MetricType = "counter" | "gauge" | "histogram";

type MetricBase = { readonly help: string; readonly labels: readonly string[] };
export type Metric =
  | (MetricBase & { readonly type: "counter" | "gauge" })
  | (MetricBase & { readonly type: "histogram"; readonly buckets: readonly number[] });

type MetricOf<Type extends MetricType> = Metric & { readonly type: Type };

export type MetricTable = Readonly<Record<`meridian_${string}`, Metric>>;

export function counter(help: string, labels: readonly string[] = []): MetricOf<"counter"> {
  return { type: "counter", help, labels };
}

export function gauge(help: string, labels: readonly string[] = []): MetricOf<"gauge"> {
  return { type: "gauge", help, labels };
}

export function histogram(
  help: string,
  buckets: readonly number[],
  labels: readonly string[] = [],
): MetricOf<"histogram"> {
  return { type: "histogram", help, labels, buckets };
}
