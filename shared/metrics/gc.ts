import type { MetricTable } from "./metric.ts";

export const GC_METRICS = {
  meridian_gc_enabled: { type: "gauge", help: "1 if this node collects garbage.", labels: [] },
  meridian_gc_stalled_seconds: {
    type: "gauge",
    help: "How long collection has been waiting for a member or failing, as of the last cycle; 0 when it works or is off.",
    labels: [],
  },
  meridian_gc_cycles_total: {
    type: "counter",
    help: "Collection cycles, by result: complete, waiting or failed.",
    labels: ["result"],
  },
  meridian_gc_garbage_bytes: {
    type: "gauge",
    help: "Unreferenced bytes after the last cycle, by stage: grace or trash.",
    labels: ["stage"],
  },
  meridian_unfinished_upload_bytes: {
    type: "gauge",
    help: "Bytes of open uploads and of blobs that wait for a manifest, by state: active or abandoned.",
    labels: ["state"],
  },
  meridian_gc_freed_bytes_total: {
    type: "counter",
    help: "Bytes removed, by reason: garbage, cache or never.",
    labels: ["reason"],
  },
} as const satisfies MetricTable;
