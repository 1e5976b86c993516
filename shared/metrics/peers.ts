import type { MetricTable } from "./metric.ts";

export const PEERS_METRICS = {
  meridian_members: {
    type: "gauge",
    help: "Other nodes, by their status in the cluster: alive, suspect, dead, left or evicted.",
    labels: ["status"],
  },
  meridian_peers: {
    type: "gauge",
    help: "Addresses of other nodes, by whether this node reaches them: connecting, reachable or unreachable.",
    labels: ["reachability"],
  },
  meridian_region_reachable_nodes: {
    type: "gauge",
    help: "Members in another region (target) that this node (in source) reaches; absent once all have left or are evicted.",
    labels: ["source", "target"],
  },
  meridian_membership_doubt: {
    type: "gauge",
    help: "How unreliable this node takes its own failure detection to be, because it is slow itself: 0 not at all, 8 most.",
    labels: [],
  },
  meridian_peer_round_trip_seconds: {
    type: "gauge",
    help: "Smoothed round-trip time to a peer that can be reached.",
    labels: ["peer"],
  },
  meridian_clock_offset_seconds: {
    type: "gauge",
    help: "The peer's clock minus this node's; positive when the peer is ahead.",
    labels: ["peer"],
  },
  meridian_rpc_calls_total: {
    type: "counter",
    help: "Calls between nodes that ended, by side (client or server) and status.",
    labels: ["method", "side", "code"],
  },
  meridian_peer_calls_refused_total: {
    type: "counter",
    help: "Calls to the peer listener that were refused as `compressed`, or reset because their requests took too much `memory`.",
    labels: ["reason"],
  },
  meridian_peer_connections_refused_total: {
    type: "counter",
    help: "Connections to the peer listener that were closed at once, because there were too many.",
    labels: [],
  },
  meridian_peer_handshake_failures_total: {
    type: "counter",
    help: "TLS handshakes between nodes that failed over a certificate or the protocol.",
    labels: [],
  },
  meridian_certificate_expiry_timestamp_seconds: {
    type: "gauge",
    help: "When the certificate of the registry or peer listener, or its issuer, expires, in seconds since 1970.",
    labels: ["listener"],
  },
  meridian_certificate_renewal_due_timestamp_seconds: {
    type: "gauge",
    help: "From when `status` warns of a listener's certificate or one of its CAs, in seconds since 1970.",
    labels: ["listener"],
  },
} as const satisfies MetricTable;
