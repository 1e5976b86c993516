import { counter, gauge, type MetricTable } from "./metric.ts";

export const POLICY_METRICS = {
  meridian_policy_unreadable: gauge("1 while this node cannot read the cluster's policy."),
  meridian_retention_deletes_total: counter(
    "Deletes that this node made by a retention rule, by kind: tag or manifest.",
    ["kind"],
  ),
} as const satisfies MetricTable;
