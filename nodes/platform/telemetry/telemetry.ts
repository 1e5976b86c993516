import type { Telemetry } from "../../ports/telemetry.ts";
import type { Log } from "./log.ts";
import type { Metrics } from "./metrics.ts";

/**
 * Combines a log and metrics into the telemetry port, which must never throw. Metrics do throw on an unknown label or a
 * non-numeric value. Such a bug is no reason to fail a push, so it is only logged.
 */
export function telemetryOf(log: Log, metrics: Metrics): Telemetry {
  const recordSafely = (metric: string, record: () => void): void => {
    try {
      record();
    } catch (error) {
      log.log("error", "a metric was recorded with a wrong value or wrong labels", { metric, error });
    }
  };
  return {
    log: log.log,
    count: (metric, labels, amount) => recordSafely(metric, () => metrics.count(metric, labels, amount)),
    set: (metric, labels, value) => recordSafely(metric, () => metrics.set(metric, labels, value)),
    remove: (metric, labels) => recordSafely(metric, () => metrics.remove(metric, labels)),
    observe: (metric, labels, value) => recordSafely(metric, () => metrics.observe(metric, labels, value)),
  };
}
