/** Holds every metric of `shared/api/metrics.ts`, and those of the process, in prom-client. */
import { monitorEventLoopDelay } from "node:perf_hooks";
import { collectDefaultMetrics, Gauge, Histogram, Registry } from "prom-client";
import { type CounterName, type GaugeName, type HistogramName, METRICS } from "../../../shared/api/metrics.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { Labels, Telemetry } from "../../ports/telemetry.ts";
import { BufferedCounter } from "./buffered-counter.ts";

export type Page = { readonly contentType: string; readonly body: string };

type EventLoopDelay = ReturnType<typeof monitorEventLoopDelay>;

/** Each sample wakes the process, which takes 0.3 s of CPU time a minute. Rarer samples would miss short pauses. */
const EVENT_LOOP_RESOLUTION_MS = 10;
const NEVER_MS = 2 ** 31 - 1;
const NANOSECONDS_PER_MS = 1e6;
/**
 * Three gauges of prom-client end in `_total`, which Prometheus reserves for counters. Dashboards query these names, so
 * they stay and are declared without a type.
 */
const MISNAMED_GAUGES = /^(# TYPE nodejs_active_\w+_total) gauge$/gm;

export class Metrics implements Omit<Telemetry, "log"> {
  /** A private registry, so that two nodes in one process do not share prom-client's global one. */
  readonly #registry = new Registry();
  readonly #counters = new Map<string, BufferedCounter>();
  readonly #gauges = new Map<string, Gauge>();
  readonly #histograms = new Map<string, Histogram>();
  /** Created lazily: Node aborts if it lists its handles just after collecting a monitor that was never enabled. */
  #eventLoop: EventLoopDelay | undefined;

  constructor() {
    for (const [name, metric] of Object.entries(METRICS)) {
      const options = { name, help: metric.help, labelNames: metric.labels, registers: [this.#registry] };
      if (metric.type === "counter") this.#counters.set(name, new BufferedCounter(options));
      else if (metric.type === "gauge") this.#gauges.set(name, new Gauge<string>(options));
      else this.#histograms.set(name, new Histogram<string>({ ...options, buckets: [...metric.buckets] }));
    }
  }

  readonly count = (metric: CounterName, labels: Labels, amount = 1): void => {
    expectDeclared(this.#counters.get(metric), metric).inc(labels, amount);
  };

  readonly set = (metric: GaugeName, labels: Labels, value: number | undefined): void => {
    const gauge = expectDeclared(this.#gauges.get(metric), metric);
    if (value === undefined) gauge.remove(labels);
    else gauge.set(labels, value);
  };

  readonly remove = (metric: CounterName, labels: Labels): void => {
    expectDeclared(this.#counters.get(metric), metric).remove(labels);
  };

  readonly observe = (metric: HistogramName, labels: Labels, value: number): void => {
    expectDeclared(this.#histograms.get(metric), metric).observe(labels, value);
  };

  /** Renders all metrics in the Prometheus text format. */
  async render(): Promise<Page> {
    // Process metrics start observers that cannot be stopped, so they are added only at the first scrape.
    this.#eventLoop ??= this.#addProcessMetrics();
    this.#setEventLoopGauges(this.#eventLoop);
    const body = (await this.#registry.metrics()).replaceAll(MISNAMED_GAUGES, "$1 untyped");
    return { contentType: this.#registry.contentType, body };
  }

  close(): void {
    this.#eventLoop?.disable();
  }

  /** prom-client would sample the event loop a second time. Its gauges are replaced by ones that share our samples. */
  #addProcessMetrics(): EventLoopDelay {
    const loop = monitorEventLoopDelay({ resolution: EVENT_LOOP_RESOLUTION_MS });
    loop.enable();
    collectDefaultMetrics({ register: this.#registry, eventLoopMonitoringPrecision: NEVER_MS });
    for (const statistic of ["min", "max", "mean", "stddev", "p50", "p90", "p99"]) {
      const name = `nodejs_eventloop_lag_${statistic}_seconds`;
      const help = `Delay of the event loop since the last scrape: ${statistic}.`;
      this.#registry.removeSingleMetric(name);
      this.#gauges.set(statistic, new Gauge<string>({ name, help, registers: [this.#registry] }));
    }
    return loop;
  }

  /** Each sample is the time between two ticks of a timer, so the lag is the sample minus the timer's interval. */
  #setEventLoopGauges(loop: EventLoopDelay): void {
    const lagMs = (ns: number): number =>
      loop.count === 0 ? 0 : Math.max(0, ns / NANOSECONDS_PER_MS - EVENT_LOOP_RESOLUTION_MS);
    const [p50, p90, p99] = [loop.percentile(50), loop.percentile(90), loop.percentile(99)];
    this.set("meridian_event_loop_lag_seconds", {}, lagMs(p99) / 1000);
    for (const [statistic, ns] of Object.entries({ min: loop.min, max: loop.max, mean: loop.mean, p50, p90, p99 })) {
      this.#gauges.get(statistic)?.set((EVENT_LOOP_RESOLUTION_MS + lagMs(ns)) / 1000);
    }
    this.#gauges.get("stddev")?.set(loop.stddev / NANOSECONDS_PER_MS / 1000);
    loop.reset();
  }
}

function expectDeclared<T>(metric: T | undefined, name: string): T {
  invariant(metric !== undefined, `${name} is in the table of metrics`);
  return metric;
}
