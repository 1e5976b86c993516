import type { CounterName, GaugeName, HistogramName } from "../../shared/api/metrics.ts";

export type LogLevel = "debug" | "info" | "warn" | "error";

/** Values are data, never interpolated into the message; no secret may be among them. */
export type LogFields = { readonly [name: string]: unknown };

export type Labels = { readonly [label: string]: string };

/** Logs and metrics. No call can fail or block. */
export type Telemetry = {
  /** `event` is a fixed sentence; what varies goes into `fields`, which are evaluated only when the line is written. */
  readonly log: (level: LogLevel, event: string, fields?: LogFields | (() => LogFields)) => void;
  readonly count: (metric: CounterName, labels: Labels, amount?: number) => void;
  /** `undefined` removes the series with these labels. */
  readonly set: (metric: GaugeName, labels: Labels, value: number | undefined) => void;
  /** Removes the series with these labels. A telemetry that exports nothing need not have it. */
  readonly remove?: (metric: CounterName, labels: Labels) => void;
  readonly observe: (metric: HistogramName, labels: Labels, value: number) => void;
};
