/** Replication state for one peer. To *follow* it is to subscribe to its ops; a *pull* is a one-off catch-up. */
import type { Origin } from "../../../shared/cluster/identity.ts";
import { type VectorEntry, VersionVector } from "../../../shared/crdt/version-vector.ts";
import type { ReplicationEffect } from "./replication-io.ts";
import type { PeerKey } from "./spread.ts";

export type ReplicationPeer = {
  readonly key: PeerKey;
  origin: Origin;
  boot: number;
  roundTripMs: number;
  isReachable: boolean;
  isFollowed: boolean;
  followAtMs: number;
  /** Origins whose ops are requested from this peer. This node subscribes to it only if there are any. */
  wanted: readonly Origin[];
  /** The wanted origins that the stream cannot deliver, because the peer's log does not reach back far enough. */
  readonly lost: Set<Origin>;
  streamFailures: number;
  /** How many times in a row this node has rejected the peer's data. */
  refusals: number;
  /** The version vector that the peer has reported. */
  known: VersionVector;
  /** Origins for which `known` has ops that are missing locally. Never this node's own origin. */
  readonly missing: Set<Origin>;
  /** Ops that must be durable locally before the peer's first watermark for an origin takes effect. */
  readonly prerequisites: Map<Origin, readonly VectorEntry[]>;
  /** The ops that the running pull should deliver; `undefined` when there is none. */
  pulling: ReadonlyMap<Origin, VectorEntry> | undefined;
  /** When the running pull may be hedged by one from another peer; may be infinite. */
  overdueAtMs: number;
  pullAtMs: number;
  pullFailures: number;
  /** The peer's most recent retired origins. */
  readonly retired: readonly Origin[];
  /** Lag is measured from here until `origin` has a watermark: first contact, or a retired origin's last watermark. */
  readonly sinceMs: number;
};

export function newPeer(
  given: Pick<ReplicationPeer, "key" | "origin" | "boot" | "roundTripMs" | "wanted" | "retired" | "sinceMs">,
  nowMs: number,
): ReplicationPeer {
  return {
    ...given,
    isReachable: true,
    isFollowed: false,
    followAtMs: nowMs,
    lost: new Set(),
    streamFailures: 0,
    refusals: 0,
    known: new VersionVector(),
    missing: new Set(),
    prerequisites: new Map(),
    pulling: undefined,
    overdueAtMs: nowMs,
    pullAtMs: nowMs,
    pullFailures: 0,
  };
}

export function canBeFollowed({ isReachable, isFollowed }: ReplicationPeer): boolean {
  return isReachable && !isFollowed;
}

/** Ends the subscription and the pull with the peer. `followAtMs` stays the same. */
export function disconnect(peer: ReplicationPeer): readonly ReplicationEffect[] {
  const effects: ReplicationEffect[] = [...unfollow(peer)];
  if (peer.pulling !== undefined) effects.push({ kind: "cancel", peer: peer.key });
  peer.pulling = undefined;
  return effects;
}

export function unfollow(peer: ReplicationPeer): readonly ReplicationEffect[] {
  if (!peer.isFollowed) return [];
  peer.isFollowed = false;
  return [{ kind: "unfollow", peer: peer.key }];
}

export function retryFollowing(peer: ReplicationPeer, nowMs: number, delayMs: number): readonly ReplicationEffect[] {
  const effects = unfollow(peer);
  peer.followAtMs = nowMs + delayMs;
  return effects;
}
