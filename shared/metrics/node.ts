import { counter, gauge, type MetricTable } from "./metric.ts";

export const NODE_METRICS = {
  meridian_build_info: gauge("Always 1; the labels describe what runs here.", ["version", "runtime", "node", "region"]),
  meridian_fenced: gauge("1 when this node accepts no writes until a restart."),
  meridian_operation_failing: gauge(
    "1 from when the self-test of an operation that clients need fails or stalls, until one succeeds.",
    ["operation"],
  ),
  meridian_operation_attempts_total: counter("Calls made for such an operation, by result: ok or failed.", [
    "operation",
    "result",
  ]),
  meridian_operation_pending_seconds: gauge("Age of the oldest such call that has not ended.", ["operation"]),
  meridian_self_tests_total: counter("Self-tests, which follow a failed or overdue call, by result: ok or failed.", [
    "operation",
    "result",
  ]),
  meridian_writes_held: gauge(
    "1 while this node accepts no writes for a temporary reason: identity, name, clock, disk, leaving, membership (it was evicted), peers (the cluster is full), reclaim (its objects are being deleted) or prefix (another node owns its prefix in the bucket).",
    ["reason"],
  ),
  meridian_writes_limited_total: counter("Writes refused by this node's rate limit."),
  meridian_worker_state: gauge("1 for the state that a background worker is in: busy, idle, failing or done.", [
    "worker",
    "state",
  ]),
  meridian_worker_backlog: gauge("Known backlog of a worker, in items.", ["worker"]),
  meridian_worker_errors_total: counter("Steps of a worker that failed.", ["worker"]),
  meridian_worker_last_error_timestamp_seconds: gauge("When a step of a worker last failed.", ["worker"]),
  meridian_feed_manifests_total: counter(
    "Manifests that a worker has examined, by reason: changes, sweep or pending.",
    ["worker", "source"],
  ),
  meridian_invariant_violations_total: counter(
    "Internal checks that failed. Each is a bug, and is logged with its stack.",
  ),
  meridian_event_loop_lag_seconds: gauge("Event loop delay, 99th percentile of the last interval."),
  meridian_memory_returned_bytes_total: counter("Memory returned to the system."),
} as const satisfies MetricTable;
