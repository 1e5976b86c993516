import { counter, gauge, histogram, type MetricTable, REQUEST_BUCKETS } from "./metric.ts";

export const BLOBS_METRICS = {
  meridian_blob_source_total: counter(
    "Blob reads by where the bytes came from: local, peer:REGION or upstream:PREFIX.",
    ["source"],
  ),
  meridian_blob_fetches_total: counter(
    "Transfers of blobs from other nodes that ended: fetched, unavailable, mismatched, failed or aborted.",
    ["result"],
  ),
  meridian_blob_fetches_in_progress: gauge("Transfers of blobs from other nodes in progress."),
  meridian_blob_fetches_joined_total: counter("Reads that joined a transfer already in progress."),
  meridian_blob_fetches_ahead_total: counter("Blob prefetches started, by kind: config or layer.", ["kind"]),
  meridian_blob_fetch_duration_seconds: histogram(
    "Time from the first request for a blob until it is durable.",
    REQUEST_BUCKETS,
  ),
  meridian_blob_mismatches_total: counter(
    "Transfers whose bytes did not match the digest, by the region that sent them.",
    ["source"],
  ),
  meridian_wan_bytes_total: counter(
    "Bytes received from another region, by kind of content: blob, manifest (too large for its change) or changes.",
    ["source", "target", "kind"],
  ),
} as const satisfies MetricTable;
