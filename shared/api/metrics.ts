/**
 * All metrics that a node publishes. This table is the only place where they are named: the telemetry port and the
 * `/metrics` page take them from here, and a test compares dashboards, alerts and documents with it. Metrics have base
 * units, and counters end in `_total`. No label carries a repository, a tag or a digest, because clients choose those
 * and each new value adds a time series for ever.
 */

import { BLOBS_METRICS } from "../metrics/blobs.ts";
import { EVENTS_METRICS } from "../metrics/events.ts";
import { GC_METRICS } from "../metrics/gc.ts";
import { HTTP_METRICS } from "../metrics/http.ts";
import type { MetricType } from "../metrics/metric.ts";
import { NODE_METRICS } from "../metrics/node.ts";
import { PEERS_METRICS } from "../metrics/peers.ts";
import { PLACEMENT_METRICS } from "../metrics/placement.ts";
import { POLICY_METRICS } from "../metrics/policy.ts";
import { REPLICATION_METRICS } from "../metrics/replication.ts";
import { SECURITY_METRICS } from "../metrics/security.ts";
import { STORAGE_METRICS } from "../metrics/storage.ts";
import { SYNC_METRICS } from "../metrics/sync.ts";
import { UPSTREAM_METRICS } from "../metrics/upstreams.ts";

export type { Metric } from "../metrics/metric.ts";

export const METRICS = {
  ...NODE_METRICS,
  ...HTTP_METRICS,
  ...BLOBS_METRICS,
  ...REPLICATION_METRICS,
  ...PLACEMENT_METRICS,
  ...PEERS_METRICS,
  ...STORAGE_METRICS,
  ...POLICY_METRICS,
  ...UPSTREAM_METRICS,
  ...SYNC_METRICS,
  ...GC_METRICS,
  ...EVENTS_METRICS,
  ...SECURITY_METRICS,
} as const;

export type MetricName = keyof typeof METRICS;

type NameOf<Type extends MetricType> = {
  [Name in MetricName]: (typeof METRICS)[Name]["type"] extends Type ? Name : never;
}[MetricName];

export type CounterName = NameOf<"counter">;
export type GaugeName = NameOf<"gauge">;
export type HistogramName = NameOf<"histogram">;

export const NO_LABELS: Readonly<Record<string, string>> = Object.freeze({});
