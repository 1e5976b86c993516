import { counter, gauge, type MetricTable } from "./metric.ts";

export const SYNC_METRICS = {
  meridian_sync_behind_images: gauge(
    "Images that a follow or export rule has still to copy, on a node that works on it.",
    ["rule"],
  ),
  meridian_sync_behind_seconds: gauge(
    "How long an image of the rule has waited, or the rule has failed; 0 when it is up to date.",
    ["rule"],
  ),
  meridian_sync_problems: gauge("Problems that sync status lists for the rule, at most 20.", ["rule"]),
  meridian_edges: gauge(
    "Edges of this hub, by state: current, behind, failing, unknown or silent. Every node counts all of them.",
    ["state"],
  ),
  meridian_edge_last_contact_seconds: gauge("Time since the edge last reported to any node of this hub.", ["edge"]),
  meridian_deltas_computed_total: counter(
    "Deltas that this hub was asked to compute: ready, unsuitable or unavailable.",
    ["result"],
  ),
  meridian_delta_copies_total: counter("Layers for which this edge tried a delta: rebuilt, none or failed.", [
    "result",
  ]),
  meridian_delta_misses_total: counter(
    "Layers for which this edge tried a delta in vain: unsuitable, unavailable, timeout, overtaken, no-space or failed.",
    ["cause"],
  ),
  meridian_delta_saved_bytes_total: counter(
    "Bytes of the layers that this edge has rebuilt, less their deltas and what it downloaded of them.",
  ),
  meridian_edge_reports_total: counter("Reports of edges that this node has accepted."),
} as const satisfies MetricTable;
