import { counter, gauge, type MetricTable } from "./metric.ts";

export const UPSTREAM_METRICS = {
  meridian_upstream_manifests_total: counter(
    "Requests for manifests under an upstream's prefix, by result: hit, miss or stale.",
    ["upstream", "result"],
  ),
  meridian_upstream_requests_total: counter("Calls to an upstream.", ["upstream"]),
  meridian_upstream_errors_total: counter(
    "Calls to an upstream that failed, by kind: unreachable, limited, denied, missing or invalid.",
    ["upstream", "kind"],
  ),
  meridian_upstream_fetched_bytes_total: counter("Bytes of blobs that an upstream sent.", ["upstream"]),
  meridian_upstream_served_bytes_total: counter("Bytes of blobs that clients read under an upstream's prefix.", [
    "upstream",
  ]),
  meridian_upstream_rate_limit_remaining: gauge("Pulls remaining in an upstream's rate limit, as last reported here.", [
    "upstream",
  ]),
} as const satisfies MetricTable;
