/** Inputs and effects of the replication state machine. To *follow* a peer is to subscribe to its stream of ops. */
import type { Origin } from "../../../shared/cluster/identity.ts";
import type { VersionVector } from "../../../shared/crdt/version-vector.ts";
import type { PeerKey, SpreadPlan } from "./spread.ts";

/** Consecutive ops of one origin; `from` is the first one's number. */
export type ReplicationBatch = {
  readonly origin: Origin;
  readonly from: number;
  readonly ops: readonly Uint8Array[];
  /** The origin's hash chain after the last op, and before the first. */
  readonly chain: Uint8Array;
  readonly base: Uint8Array;
};

/** Times are from one monotonic clock. */
export type ReplicationInput =
  /** The peer is reachable. Repeated when it restarts or its round-trip time changes. */
  | {
      readonly kind: "appeared";
      readonly peer: PeerKey;
      readonly origin: Origin;
      readonly boot: number;
      readonly roundTripMs: number;
      readonly nowMs: number;
    }
  | { readonly kind: "vanished"; readonly peer: PeerKey; readonly nowMs: number }
  /** The peer, which has vanished, will not come back under this key. */
  | { readonly kind: "forgotten"; readonly peer: PeerKey; readonly nowMs: number }
  /** A batch of ops has arrived on the peer's stream. */
  | { readonly kind: "received"; readonly peer: PeerKey; readonly batch: ReplicationBatch; readonly nowMs: number }
  /** Which peer to ask for which origins. Before the first plan, every peer is asked for its own ops. */
  | { readonly kind: "planned"; readonly plan: SpreadPlan; readonly nowMs: number }
  /**
   * From the peer's stream: the changes to its version vector since the last `heads`. `held` covers every op that it
   * wrote itself more than `closedAgoMs` ago.
   */
  | {
      readonly kind: "heads";
      readonly peer: PeerKey;
      readonly held: VersionVector;
      readonly closedAgoMs: number;
      readonly nowMs: number;
    }
  | {
      readonly kind: "heartbeat";
      readonly peer: PeerKey;
      /** Whether the peer holds exactly what is durable here; `undefined` when it did not say. */
      readonly isSame: boolean | undefined;
      /** All ops of the wanted origins older than this have been sent; `undefined` if the peer cannot tell. */
      readonly closedAgoMs: number | undefined;
      readonly nowMs: number;
    }
  /** From the peer's stream: the missing ops of this origin are no longer in its log. */
  | { readonly kind: "lost"; readonly peer: PeerKey; readonly origin: Origin; readonly nowMs: number }
  /** `held` is durable here, in addition to what was before. */
  | { readonly kind: "committed"; readonly held: VersionVector; readonly nowMs: number }
  /** The peer's stream delivered ops that the store rejected. */
  | { readonly kind: "refused"; readonly peer: PeerKey; readonly origin: Origin; readonly nowMs: number }
  /** The stream ended, for any reason but `unfollow`. */
  | { readonly kind: "ended"; readonly peer: PeerKey; readonly nowMs: number }
  /** The pull ended, for any reason but `cancel`. Its ops were reported by `committed` before. */
  | {
      readonly kind: "pulled";
      readonly peer: PeerKey;
      readonly outcome: "complete" | "broken" | "refused";
      readonly nowMs: number;
    }
  /** This node continues under the origin `self`, and treats its former one like any other. */
  | { readonly kind: "origin-rotated"; readonly self: Origin; readonly nowMs: number }
  /** All quarantined origins: their ops are stored but not applied, and missing ones are not waited for. */
  | { readonly kind: "quarantined"; readonly origins: readonly Origin[]; readonly nowMs: number }
  | { readonly kind: "woke"; readonly nowMs: number };

/**
 * Order: only `committed` leads to an `ack`, so nothing is acknowledged that is not durable. The batches of one origin
 * are applied in the order of their numbers; the driver begins each before it begins the next.
 */
export type ReplicationEffect =
  /** Subscribe to the origins that are wanted from the peer. The first frames report what is durable here. */
  | { readonly kind: "follow"; readonly peer: PeerKey }
  /** Update the set of origins that the open subscription requests. */
  | { readonly kind: "want"; readonly peer: PeerKey }
  /** Request the peer's version vector. */
  | { readonly kind: "ask"; readonly peer: PeerKey }
  /** End the stream, and feed no more inputs from it. */
  | { readonly kind: "unfollow"; readonly peer: PeerKey }
  /** Commit the batch. It continues what is durable or being applied, and its first ops may repeat some of that. */
  | { readonly kind: "apply"; readonly peer: PeerKey; readonly batch: ReplicationBatch }
  /** Read no more of the peer's stream before `untilMs`: an origin is ahead of its rate. */
  | { readonly kind: "slow"; readonly peer: PeerKey; readonly origin: Origin; readonly untilMs: number }
  /** Acknowledge the ops that are durable locally. */
  | { readonly kind: "ack"; readonly peer: PeerKey }
  /** Ask the peer for everything that is missing here. */
  | { readonly kind: "pull"; readonly peer: PeerKey }
  /** End the pull, and feed no more inputs from it. */
  | { readonly kind: "cancel"; readonly peer: PeerKey }
  /** Feed `woke` to the machine at `atMs`. Replaces an earlier `wake`. */
  | { readonly kind: "wake"; readonly atMs: number }
  /** A peer holds ops of this node's own origin that are not here: this node's next op would reuse a number. */
  | { readonly kind: "contradict"; readonly peer: PeerKey; readonly origin: Origin; readonly seq: number };

/** Replication lag for the ops that one peer has written. */
export type Lag = {
  readonly peer: PeerKey;
  readonly origin: Origin;
  readonly isReachable: boolean;
  readonly pendingOps: number;
  /**
   * Upper bound on the lag, in ms: the peer's older writes are applied. 0 if no op is known to be missing, unless no
   * watermark has confirmed that for `WATERMARK_STALE_MS`.
   */
  readonly lagMs: number;
};
