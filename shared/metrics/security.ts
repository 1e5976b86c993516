import { counter, gauge, type MetricTable } from "./metric.ts";

export const SECURITY_METRICS = {
  meridian_scans_total: counter(
    "Vulnerability scans on this node, by result: scanned (from the layers), rescanned (from the SBOM), copied (from another repository) or failed.",
    ["result"],
  ),
  meridian_scans_queued: gauge("Images that wait for this node's scanner."),
  meridian_scanner_database_timestamp_seconds: gauge("When this node's vulnerability database was built."),
  meridian_scanner_database_stale: gauge(
    "1 if this node's vulnerability database is over a week old although updates are switched on.",
  ),
  meridian_scanner_failing: gauge("1 while this node's scanner lacks Trivy, a vulnerability database or disk space."),
  meridian_gate_without_scanner: gauge(
    "1 while a security rule needs scans that this node cannot get, by cause: none (no member can scan) or unreachable.",
    ["cause"],
  ),
  meridian_gate_refusals_total: counter(
    "Reads that the security policy refused, by reason: banned, vulnerable, unscanned, unsupported, unsigned, unverified, upstream or pending (no scan result yet).",
    ["reason"],
  ),
  meridian_gate_warnings_total: counter(
    "Reads of manifests that got a warning, in a grace period or by `enforce: false`, by the reasons of a refusal.",
    ["reason"],
  ),
  meridian_robot_expiry_timestamp_seconds: gauge(
    "When the next robot expires (valid), and when the last one did (expired), in Unix seconds.",
    ["state"],
  ),
} as const satisfies MetricTable;
