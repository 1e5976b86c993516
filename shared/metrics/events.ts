import type { MetricTable } from "./metric.ts";

export const EVENTS_METRICS = {
  meridian_event_delay_seconds: {
    type: "gauge",
    help: "How long the oldest event has been waiting for a worker: resident-events, which records image.resident, or webhook-N. 0 when none waits.",
    labels: ["worker"],
  },
  meridian_webhook_deliveries_total: {
    type: "counter",
    help: "Attempts to deliver an event to a webhook endpoint, by result: delivered, failed or rejected; and events that expired while they waited.",
    labels: ["endpoint", "result"],
  },
  meridian_webhook_failing: {
    type: "gauge",
    help: "1 while events wait because a webhook endpoint fails or is gone, else 0.",
    labels: ["endpoint"],
  },
} as const satisfies MetricTable;
