import type { MetricTable } from "./metric.ts";

export const NODE_METRICS = {
  meridian_build_info: {
    type: "gauge",
    help: "Always 1; the labels describe what runs here.",
    labels: ["version", "runtime", "node", "region"],
  },
  meridian_fenced: { type: "gauge", help: "1 when this node accepts no writes until a restart.", labels: [] },
  meridian_operation_failing: {
    type: "gauge",
    help: "1 from when the self-test of an operation that clients need fails or stalls, until one succeeds.",
    labels: ["operation"],
  },
  meridian_operation_attempts_total: {
    type: "counter",
    help: "Calls made for such an operation, by result: ok or failed.",
    labels: ["operation", "result"],
  },
  meridian_operation_pending_seconds: {
    type: "gauge",
    help: "Age of the oldest such call that has not ended.",
    labels: ["operation"],
  },
  meridian_self_tests_total: {
    type: "counter",
    help: "Self-tests, which follow a failed or overdue call, by result: ok or failed.",
    labels: ["operation", "result"],
  },
  meridian_writes_held: {
    type: "gauge",
    help: "1 while this node accepts no writes for a temporary reason: identity, name, clock, disk, leaving, membership (it was evicted) or peers (the cluster is full).",
    labels: ["reason"],
  },
  meridian_writes_limited_total: {
    type: "counter",
    help: "Writes refused because of too many changes on this node in a short time.",
    labels: [],
  },
  meridian_worker_state: {
    type: "gauge",
    help: "1 for the state that a background worker is in: busy, idle, failing or done.",
    labels: ["worker", "state"],
  },
  meridian_worker_backlog: { type: "gauge", help: "Items that are known to wait for a worker.", labels: ["worker"] },
  meridian_worker_errors_total: { type: "counter", help: "Steps of a worker that failed.", labels: ["worker"] },
  meridian_worker_last_error_timestamp_seconds: {
    type: "gauge",
    help: "When a step of a worker last failed.",
    labels: ["worker"],
  },
  meridian_feed_manifests_total: {
    type: "counter",
    help: "Manifests that a worker has looked at, by why: changes, sweep or pending.",
    labels: ["worker", "source"],
  },
  meridian_event_loop_lag_seconds: {
    type: "gauge",
    help: "How late the event loop ran, 99th percentile of the last interval.",
    labels: [],
  },
  meridian_memory_returned_bytes_total: {
    type: "counter",
    help: "Memory returned to the system.",
    labels: [],
  },
} as const satisfies MetricTable;
