/** Inputs and effects of the SWIM membership state machine. `news` are membership updates, and `by` their sender. */
import type { NodeId, Origin } from "../../../shared/cluster/identity.ts";
import type { MemberDescription, MemberStatus, MemberUpdate } from "../../../shared/cluster/member.ts";

/** Times are from one monotonic clock. */
export type SwimInput =
  | { readonly kind: "woke"; readonly nowMs: number }
  /** The target of a probe has answered this node directly. */
  | {
      readonly kind: "answered";
      readonly probeNumber: number;
      readonly by: NodeId;
      readonly news: readonly MemberUpdate[];
      readonly roundTripMs: number;
      readonly nowMs: number;
    }
  /** The direct call of a probe failed, or took too long. */
  | { readonly kind: "failed"; readonly probeNumber: number; readonly nowMs: number }
  /** The result of an indirect probe, which another node (the helper) made on this node's behalf. */
  | { readonly kind: "helped"; readonly probeNumber: number; readonly isReached: boolean; readonly nowMs: number }
  /** An incoming probe. The sender awaits a `reply` effect with the same `callNumber`. */
  | {
      readonly kind: "probed";
      readonly callNumber: number;
      readonly by: NodeId;
      readonly news: readonly MemberUpdate[];
      readonly nowMs: number;
    }
  | {
      readonly kind: "gossip-received";
      readonly by: NodeId;
      readonly news: readonly MemberUpdate[];
      readonly nowMs: number;
    }
  /** The peer's full member list; `undefined` when it equals the local one. */
  | {
      readonly kind: "compared";
      readonly by: NodeId;
      readonly news: readonly MemberUpdate[] | undefined;
      readonly nowMs: number;
    }
  /** The host of a suspect accepted a connection. */
  | { readonly kind: "opened"; readonly node: NodeId; readonly nowMs: number }
  /** A handshake with `node` succeeded. */
  | {
      readonly kind: "connected";
      readonly node: NodeId;
      readonly origin: Origin;
      readonly boot: number;
      readonly nowMs: number;
    }
  /** The connection to `node` was lost. */
  | { readonly kind: "lost"; readonly node: NodeId; readonly nowMs: number }
  /** Incarnations up to `upto` are durably reserved for this node. */
  | { readonly kind: "reserved"; readonly upto: number; readonly nowMs: number }
  /** An operator evicted or readmitted a node. Repeating the current state changes nothing. */
  | { readonly kind: "decided"; readonly node: NodeId; readonly isEvicted: boolean; readonly nowMs: number }
  /** This node's own description has changed. */
  | { readonly kind: "renamed"; readonly description: MemberDescription; readonly nowMs: number }
  | { readonly kind: "leave"; readonly evictions?: number | undefined; readonly nowMs: number }
  /** This node had left, and returns. */
  | { readonly kind: "rejoin"; readonly evictions?: number | undefined; readonly nowMs: number };

export type SwimEffect =
  /** Call the target; `answered` or `failed` follows, after `timeoutMs` at the latest. */
  | {
      readonly kind: "probe";
      readonly probeNumber: number;
      readonly target: NodeId;
      readonly address: string;
      readonly timeoutMs: number;
      readonly news: readonly MemberUpdate[];
    }
  /** Ask the helper to probe the target for up to `withinMs`; `helped` follows when it answers. */
  | {
      readonly kind: "help";
      readonly probeNumber: number;
      readonly helper: NodeId;
      readonly target: NodeId;
      readonly withinMs: number;
    }
  /** Check whether the target's host accepts TCP connections. The input `opened` follows if it does. */
  | { readonly kind: "tcpProbe"; readonly target: NodeId }
  | { readonly kind: "reply"; readonly callNumber: number; readonly news: readonly MemberUpdate[] }
  /** Send membership updates. No input follows. */
  | { readonly kind: "gossip"; readonly target: NodeId; readonly news: readonly MemberUpdate[] }
  /** Compare member lists with the target; `compared` follows when it answers. */
  | {
      readonly kind: "compare";
      readonly target: NodeId;
      readonly digest: Uint8Array;
      readonly news: readonly MemberUpdate[];
    }
  /** Durably reserve incarnations up to `upto`, then feed `reserved`. */
  | { readonly kind: "reserve"; readonly upto: number }
  /** Feed `woke` to the machine at `atMs`. Replaces an earlier `wake`. */
  | { readonly kind: "wake"; readonly atMs: number }
  /** The node's entry has changed, or was dropped from a full table. `from` is its former status. */
  | { readonly kind: "changed"; readonly node: NodeId; readonly from: MemberStatus | undefined }
  /** Others know this node's name under another origin: its disk was replaced, or a second node has that name. */
  | { readonly kind: "name-conflict" }
  /** Log a problem for the operator. Nothing else follows from it. */
  | { readonly kind: "report"; readonly trouble: SwimProblem; readonly node: NodeId };

export type SwimProblem = "too-many-members" | "same-name" | "evicted-self";
