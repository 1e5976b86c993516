/**
 * Anti-entropy: detects registers that differ between two nodes although replication lag cannot explain it. Registers
 * are hashed into *lanes* (buckets), and nodes compare one checksum per lane.
 *
 * A node's registers follow from the ops that its version vector covers, so two nodes with equal vectors must hold the
 * same registers. But vectors are hardly ever equal while clients push, and waiting for a quiet moment would leave a
 * busy cluster unchecked. So a difference is observed twice. Say the sums of a lane differ between A and B. Later both
 * sums are unchanged, A holds everything that B held the first time, and B everything that A held. Every op that was in
 * flight has arrived since and has changed no register of the lane, so it did not cause the difference. What remains is
 * a bug or damage: the registers are exchanged to repair it, and an alarm is raised.
 *
 * To rule out false alarms, the same difference must be seen `AUDIT_OBSERVATIONS` times.
 *
 * A repair merges what the other node has, which can lose nothing. The other node fetches what it is missing in its own
 * round.
 *
 * Source: anti-entropy of Demers et al., "Epidemic Algorithms for Replicated Database Maintenance" (1987).
 */

import type { VersionVector } from "../../shared/crdt/version-vector.ts";
import { unreachable } from "../../shared/invariant.ts";
import { ANTI_ENTROPY_PERIOD_MS } from "../../shared/limits.ts";
import type { Machine } from "./machine.ts";
import type { PeerKey } from "./replication/spread.ts";

/** Delay before a difference is checked again: the missing op may be in flight. */
export const AUDIT_RECHECK_MS = 5_000;
/** Comparisons in a row that must find the same difference before it is repaired. */
const AUDIT_OBSERVATIONS = 3;
/** Comparisons with one peer while the differences keep changing; after that they are left to the next round. */
export const AUDIT_RECHECKS_MAX = 12;

/** Result of one comparison: the lanes whose checksums differ, and both nodes' version vectors at that moment. */
export type Observation = {
  readonly ownHeld: VersionVector;
  readonly peerHeld: VersionVector;
  readonly lanes: ReadonlyMap<number, LaneSums>;
};

export type LaneSums = { readonly own: bigint; readonly peer: bigint };

/** Returns the lanes of `before` whose difference is not explained by ops that were in flight at that time. */
export function unexplainedLanes(before: Observation, now: Observation): readonly number[] {
  return haveCaughtUp(before, now) ? unchangedLanes(before, now) : [];
}

/** Reports whether each side holds everything that the other held at `before`. */
export function haveCaughtUp(before: Observation, now: Observation): boolean {
  return now.ownHeld.covers(before.peerHeld) && now.peerHeld.covers(before.ownHeld);
}

function unchangedLanes(before: Observation, now: Observation): readonly number[] {
  return [...before.lanes].flatMap(([lane, sums]) => {
    const after = now.lanes.get(lane);
    return after?.own === sums.own && after.peer === sums.peer ? [lane] : [];
  });
}

/** `nowMs` is from one monotonic clock. */
export type AntiEntropyInput = { readonly nowMs: number } & (
  | {
      readonly kind: "woke";
      /** Peers that can be reached. */
      readonly peers: readonly PeerKey[];
      /** A random number in [0, 1), which selects the peer. */
      readonly chance: number;
    }
  | { readonly kind: "compared"; readonly peer: PeerKey; readonly observation: Observation }
  /** The peer did not respond, or has not computed its checksums yet. */
  | { readonly kind: "failed"; readonly peer: PeerKey }
);

export type AntiEntropyEffect =
  /** Compare checksums with the peer. The result comes back as the input `compared` or `failed`. */
  | { readonly kind: "compare"; readonly peer: PeerKey }
  /** Merge what the peer has in these lanes, and raise the alarm. */
  | { readonly kind: "repair"; readonly peer: PeerKey; readonly lanes: readonly number[] }
  /** Feed `woke` to the machine at that time. Replaces an earlier `wake`. */
  | { readonly kind: "wake"; readonly atMs: number };

type SuspectedDivergence = {
  readonly peer: PeerKey;
  /** First observation of the difference, reduced to the lanes that have differed in the same way ever since. */
  readonly first: Observation;
  readonly observations: number;
  readonly comparisons: number;
};

export class AntiEntropyMachine implements Machine<AntiEntropyInput, AntiEntropyEffect> {
  readonly #periodMs: number;
  readonly #recheckMs: number;
  #pendingPeer: PeerKey | undefined;
  #suspicion: SuspectedDivergence | undefined;

  /** Compares with one peer every `periodMs`. A difference is checked again sooner, after `AUDIT_RECHECK_MS`. */
  constructor(periodMs = ANTI_ENTROPY_PERIOD_MS) {
    this.#periodMs = periodMs;
    this.#recheckMs = Math.min(AUDIT_RECHECK_MS, periodMs);
  }

  step(input: AntiEntropyInput): readonly AntiEntropyEffect[] {
    switch (input.kind) {
      case "woke":
        return this.#onWake(input.peers, input);
      case "compared":
        if (input.peer !== this.#pendingPeer) return [];
        this.#pendingPeer = undefined;
        return this.#onCompared(input.peer, input.observation, input.nowMs);
      case "failed":
        if (input.peer !== this.#pendingPeer) return [];
        this.#pendingPeer = undefined;
        return this.#scheduleNextRound(input.nowMs);
      default:
        return unreachable(input);
    }
  }

  #onWake(peers: readonly PeerKey[], { chance, nowMs }: { readonly chance: number; readonly nowMs: number }) {
    if (this.#pendingPeer !== undefined) return [];
    const suspect = this.#suspicion?.peer;
    const peer = suspect !== undefined && peers.includes(suspect) ? suspect : peers[Math.floor(chance * peers.length)];
    if (peer !== suspect) this.#suspicion = undefined;
    if (peer === undefined) return this.#scheduleNextRound(nowMs);
    this.#pendingPeer = peer;
    return [{ kind: "compare", peer } as const];
  }

  #onCompared(peer: PeerKey, observation: Observation, nowMs: number): readonly AntiEntropyEffect[] {
    if (observation.lanes.size === 0) return this.#scheduleNextRound(nowMs);
    const last = this.#suspicion;
    const comparisons = (last?.comparisons ?? 0) + 1;
    if (comparisons > AUDIT_RECHECKS_MAX) return this.#scheduleNextRound(nowMs);

    const unchanged = last === undefined ? [] : unchangedLanes(last.first, observation);
    if (last === undefined || unchanged.length === 0) {
      this.#suspicion = { peer, first: observation, observations: 1, comparisons };
      return [{ kind: "wake", atMs: nowMs + this.#recheckMs }];
    }
    const observations = last.observations + (unexplainedLanes(last.first, observation).length > 0 ? 1 : 0);
    if (observations >= AUDIT_OBSERVATIONS) {
      return [{ kind: "repair", peer, lanes: unchanged }, ...this.#scheduleNextRound(nowMs)];
    }
    const lanes = new Map([...last.first.lanes].filter(([lane]) => unchanged.includes(lane)));
    this.#suspicion = { peer, first: { ...last.first, lanes }, observations, comparisons };
    return [{ kind: "wake", atMs: nowMs + this.#recheckMs }];
  }

  /** Schedules the next round, which picks a peer at random. */
  #scheduleNextRound(nowMs: number): readonly AntiEntropyEffect[] {
    this.#suspicion = undefined;
    return [{ kind: "wake", atMs: nowMs + this.#periodMs }];
  }
}
