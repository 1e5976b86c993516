import type { MetricTable } from "./metric.ts";

export const SYNC_METRICS = {
  meridian_sync_behind_images: {
    type: "gauge",
    help: "Images that a follow or export rule has still to copy, on a node that works on it.",
    labels: ["rule"],
  },
  meridian_sync_behind_seconds: {
    type: "gauge",
    help: "How long an image of the rule has waited, or the rule has failed; 0 when it is up to date.",
    labels: ["rule"],
  },
  meridian_sync_problems: {
    type: "gauge",
    help: "Problems that sync status lists for the rule, at most 20.",
    labels: ["rule"],
  },
  meridian_edges: {
    type: "gauge",
    help: "Edges of this hub, by state: current, behind, failing, unknown or silent. Every node counts all of them.",
    labels: ["state"],
  },
  meridian_edge_last_contact_seconds: {
    type: "gauge",
    help: "Time since the edge last reported to any node of this hub.",
    labels: ["edge"],
  },
  meridian_edge_reports_total: {
    type: "counter",
    help: "Reports of edges that this node has accepted.",
    labels: [],
  },
} as const satisfies MetricTable;
