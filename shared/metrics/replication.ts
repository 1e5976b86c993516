import { counter, gauge, histogram, type MetricTable, REPLICATION_BUCKETS } from "./metric.ts";

export const REPLICATION_METRICS = {
  meridian_parked_origins: gauge(
    "Origins whose changes are held back: two different histories (equivocation), or timestamps that 0.8.0 found too far ahead (clock).",
    ["reason"],
  ),
  meridian_unapplied_changes: gauge(
    "Changes stored but not applied: from a later version (unknown), not valid here (unreadable), or a bug (failed).",
    ["reason"],
  ),
  meridian_origins_sealed_total: counter(
    "New origins, because a peer knew later changes of this node (contradicted) or a member was away at its start (unconfirmed).",
    ["reason"],
  ),
  meridian_miss_probes_total: counter(
    "Lookups sent to peers for what is not known here: found, unknown or unreachable.",
    ["kind", "result"],
  ),
  meridian_replication_lag_seconds: gauge(
    "Everything that the source acknowledged longer ago than this has reached the target; 0 when nothing is known to be missing.",
    ["source", "target"],
  ),
  meridian_replication_pending_items: gauge("Own changes that the target has not acknowledged.", ["target"]),
  meridian_replication_pending_bytes: gauge("Bytes of own changes that the target has not acknowledged.", ["target"]),
  meridian_replication_delay_seconds: histogram(
    "Time from a change being written in the source's region until it is durable here.",
    REPLICATION_BUCKETS,
    ["source"],
  ),
  meridian_replication_ops_total: counter("Changes committed here, by the region that wrote them.", ["source"]),
  meridian_replication_pulls_total: counter("Catch-up sessions with a peer that ended: complete, failed or aborted.", [
    "source",
    "result",
  ]),
  meridian_replication_refused_total: counter(
    "Messages from peers that this node rejected: malformed, version, chain or clock.",
    ["reason"],
  ),
  meridian_replication_slowed_total: counter(
    "Times that a replication stream was throttled by an origin's rate limit, by the origin's region.",
    ["source"],
  ),
  meridian_replication_streams: gauge("Open replication streams: publishing or subscribing.", ["direction"]),
  meridian_neighbour_waits_total: counter(
    "Writes, by what a node of the same region answered: confirmed; failed (no answer within a second); skipped (it is behind).",
    ["peer", "result"],
  ),
  meridian_tag_claims_total: counter(
    "Claims of new immutable tags: granted; exists (another write has won); unanswered (the write went on without a claim).",
    ["result"],
  ),
  meridian_conflicts_total: counter("Conflicts: times that a tag got one more concurrent value."),
  meridian_audits_total: counter(
    "Comparisons of all metadata with a peer: equal, different (most often because of replication lag) or failed.",
    ["result"],
  ),
  meridian_audit_repairs_total: counter("Tags and manifests repaired by the audit. Anything but 0 is a bug."),
} as const satisfies MetricTable;
