/**
 * The telemetry port in memory, so that tests can read what was logged and counted. Unlike production, which must not
 * fail over a metric, it insists on exactly the labels of the table.
 */
import type { Labels, LogFields, LogLevel, Telemetry } from "../../nodes/ports/telemetry.ts";
import {
  type CounterName,
  type GaugeName,
  type HistogramName,
  METRICS,
  type MetricName,
} from "../../shared/api/metrics.ts";
import { InvariantError, invariant } from "../../shared/invariant.ts";

export type LogEntry = { readonly level: LogLevel; readonly event: string; readonly fields: LogFields };

/** Called for each log message and each increment of a counter. */
export type TelemetryWatch = {
  readonly logged: (event: string) => void;
  readonly counted: (metric: CounterName, labels: readonly string[]) => void;
};

/** A tree with one level for each label. Joining the labels to a key would be a twentieth of an idle node's work. */
type Series = { value: number | undefined; readonly observed: number[]; readonly byLabel: Map<string, Series> };

export class SimTelemetry implements Telemetry {
  readonly #watch: TelemetryWatch | undefined;
  readonly #logs: LogEntry[] = [];
  readonly #metrics = new Map<MetricName, Series>();

  constructor(watch?: TelemetryWatch) {
    this.#watch = watch;
  }

  /** What was logged, in order. */
  get logs(): readonly LogEntry[] {
    return this.#logs;
  }

  readonly log = (level: LogLevel, event: string, fields: LogFields | (() => LogFields) = {}): void => {
    this.#logs.push({ level, event, fields: typeof fields === "function" ? fields() : fields });
    this.#watch?.logged(event);
  };

  readonly count = (metric: CounterName, labels: Labels, amount = 1): void => {
    invariant(amount >= 0, "a counter only rises");
    const series = this.#seriesOf(metric, labels);
    series.value = (series.value ?? 0) + amount;
    this.#watch?.counted(metric, Object.values(labels));
  };

  readonly set = (metric: GaugeName, labels: Labels, value: number | undefined): void => {
    this.#seriesOf(metric, labels).value = value;
  };

  readonly observe = (metric: HistogramName, labels: Labels, value: number): void => {
    this.#seriesOf(metric, labels).observed.push(value);
  };

  /** Value of a counter or gauge, or the number of observations of a histogram; 0 when there is none. */
  read(metric: MetricName, labels: Labels = {}): number {
    const { value, observed } = this.#seriesOf(metric, labels);
    return value ?? observed.length;
  }

  /** The fields of each log entry with this event. */
  fieldsOf(event: string): readonly LogFields[] {
    return this.#logs.filter((entry) => entry.event === event).map(({ fields }) => fields);
  }

  /** Observations of a histogram, in order. */
  observed(metric: HistogramName, labels: Labels = {}): readonly number[] {
    return this.#seriesOf(metric, labels).observed;
  }

  #seriesOf(metric: MetricName, labels: Labels): Series {
    const { labels: named }: { readonly labels: readonly string[] } = METRICS[metric];
    if (Object.keys(labels).length !== named.length) throw wrongLabels(metric, labels);
    let series = this.#metrics.getOrInsertComputed(metric, newSeries);
    for (const label of named) {
      const value = labels[label];
      if (value === undefined) throw wrongLabels(metric, labels);
      series = series.byLabel.getOrInsertComputed(value, newSeries);
    }
    return series;
  }
}

function newSeries(): Series {
  return { value: undefined, observed: [], byLabel: new Map() };
}

function wrongLabels(metric: MetricName, labels: Labels): InvariantError {
  const [named, given] = [METRICS[metric].labels.join(", "), Object.keys(labels).join(", ")];
  return new InvariantError(`${metric} has the labels [${named}], and not [${given}]`);
}
