import type { MetricTable } from "./metric.ts";

export const POLICY_METRICS = {
  meridian_policy_unreadable: {
    type: "gauge",
    help: "1 while this node cannot read the cluster's policy.",
    labels: [],
  },
  meridian_retention_deletes_total: {
    type: "counter",
    help: "Deletes that this node made by a retention rule, by kind: tag or manifest.",
    labels: ["kind"],
  },
} as const satisfies MetricTable;
