import { counter, gauge, type MetricTable } from "./metric.ts";

export const POLICY_METRICS = {
  meridian_policy_unreadable: gauge("1 while this node cannot read the cluster's policy."),
  meridian_quotas_nearly_full: gauge("Quotas that are at least 85% used."),
  meridian_retention_paused: gauge(
    "1 while retention is paused, by kind: waiting, for a member or a valid policy, or lost-pulls.",
    ["kind"],
  ),
  meridian_retention_deletes_total: counter(
    "Deletes that this node made by a retention rule, by kind: tag or manifest.",
    ["kind"],
  ),
  meridian_in_use_report_age_seconds: gauge("Time since a list of images in use was last reported.", ["list"]),
  meridian_in_use_missing_images: gauge("Images of the list that the registry does not have.", ["list"]),
  meridian_in_use_block_timestamp_seconds: gauge(
    "For up to 50 images of each list: when the grace period ends, or 0 if the security policy refuses the image now.",
    ["list", "digest"],
  ),
} as const satisfies MetricTable;
