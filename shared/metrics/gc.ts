import { counter, gauge, type MetricTable } from "./metric.ts";

export const GC_METRICS = {
  meridian_gc_enabled: gauge("1 if this node collects garbage."),
  meridian_gc_frozen_bytes: gauge("What the node stored when it last froze for absent members; 0 after the thaw."),
  meridian_gc_stalled_seconds: gauge(
    "How long collection has been waiting for a member or failing, as of the last cycle; 0 when it works or is off.",
  ),
  meridian_gc_cycles_total: counter("Collection cycles, by result: complete, waiting or failed.", ["result"]),
  meridian_gc_garbage_bytes: gauge("Unreferenced bytes after the last cycle, by stage: grace or trash.", ["stage"]),
  meridian_unfinished_upload_bytes: gauge(
    "Bytes of open uploads and of blobs that wait for a manifest, by state: active or abandoned.",
    ["state"],
  ),
  meridian_gc_freed_bytes_total: counter("Bytes removed, by reason: garbage, cache, never or duplicate.", ["reason"]),
} as const satisfies MetricTable;
