/**
 * Detects whether this node's data directory was rolled back, by comparing it with what the peers have received.
 *
 * A directory that was rolled back to an earlier state looks like any other. But the next op written there would get a
 * number that the others already know for another op, and nothing can repair that afterwards. So before a node writes
 * under an origin that is older than the process, it asks the others how many ops of that origin they know. If one
 * knows more than are here, the origin is *retired*: its ops come back by replication, as any other node's would, and
 * the node continues under a new origin.
 *
 * Only a *witness* can tell: a member that may have received ops since the directory was last written. The origin is
 * kept only if every witness has answered. A write waits for that until `CONFIRM_TIMEOUT_MS` after the start. Then the
 * origin is retired as a precaution, even without any answer, because an absent witness may be the only holder of lost
 * ops. With no write pending, the node keeps asking, so a restart in an outage does not by itself retire the origin.
 *
 * Former members are witnesses too, except after a clean restart: see `cluster/replication/clean-restart.ts`.
 *
 * A new origin at every start would need no check, but each one that writes stays in vectors and contexts for ever.
 * Comparing with a number kept outside of the directory only moves the problem: that place is restored, wiped or copied
 * as well.
 */
import { unreachable } from "../../../shared/invariant.ts";
import type { Machine } from "../machine.ts";
import type { LinkState } from "../reachability/reachability-io.ts";

/** Key of a peer, valid as long as this process lives. */
export type ConfirmingPeer = string;

export type ConfirmingMember = {
  readonly peer: ConfirmingPeer;
  readonly reachability: LinkState;
  /** Whether the member has left or was evicted. It is queried if reachable, but waited for only as a witness. */
  readonly isGone: boolean;
};

/** Times are from one monotonic clock. */
export type RollbackInput =
  /** All other nodes that are configured, with their current reachability. */
  | {
      readonly kind: "members";
      readonly members: readonly ConfirmingMember[];
      /** Names of all witnesses that are known so far, whether or not they are dialled. */
      readonly witnesses: readonly string[];
      readonly nowMs: number;
    }
  | {
      readonly kind: "answered";
      readonly peer: ConfirmingPeer;
      readonly node: string;
      /** The highest number of this node's own ops that the peer knows; 0 when it knows none. */
      readonly head: number;
      /** The witnesses that the peer knows: a backup may be older than some of them. */
      readonly witnesses: readonly string[];
      readonly nowMs: number;
    }
  /** The peer did not answer. */
  | { readonly kind: "failed"; readonly peer: ConfirmingPeer; readonly nowMs: number }
  /** A write is waiting for the decision. */
  | { readonly kind: "write"; readonly nowMs: number }
  | { readonly kind: "woke"; readonly nowMs: number };

/** Why an origin must not write again. */
export type RetireReason =
  /** A peer has `retained` ops of the origin, and this node has fewer or different ones. */
  | { readonly kind: "contradicted"; readonly retained: number }
  | { readonly kind: "unconfirmed"; readonly unheard: readonly string[] };

export type RollbackEffect =
  /** Ask the peer how many of this node's ops it has. The input `answered` or `failed` follows. */
  | { readonly kind: "ask"; readonly peer: ConfirmingPeer }
  /** The last effect. The origin is retired if `doubt` is set. */
  | { readonly kind: "settle"; readonly doubt: RetireReason | undefined }
  /** Feed `woke` to the machine at `atMs`. Replaces an earlier `wake`. */
  | { readonly kind: "wake"; readonly atMs: number };

/** Timeout for all witnesses to respond. */
export const CONFIRM_TIMEOUT_MS = 2_000;
export const ASK_RETRY_MS = 500;

type Peer = { state: "idle" | "asked" | "answered"; askAtMs: number };

export class RollbackDetector implements Machine<RollbackInput, RollbackEffect> {
  readonly #durableHead: number;
  readonly #startedMs: number;
  readonly #peers = new Map<ConfirmingPeer, Peer>();
  readonly #witnesses = new Set<string>();
  readonly #heard = new Set<string>();
  #members: readonly ConfirmingMember[] | undefined;
  #isWriteWaiting = false;
  #isSettled = false;

  /** `durableHead` is the highest number of an own op that is durable here. */
  constructor(durableHead: number, startedMs: number) {
    this.#durableHead = durableHead;
    this.#startedMs = startedMs;
  }

  step(input: RollbackInput): readonly RollbackEffect[] {
    if (this.#isSettled) return [];
    switch (input.kind) {
      case "members":
        this.#members = input.members;
        for (const node of input.witnesses) this.#witnesses.add(node);
        break;
      case "answered":
        if (input.head > this.#durableHead) return this.#settle({ kind: "contradicted", retained: input.head });
        this.#peer(input.peer, input.nowMs).state = "answered";
        this.#heard.add(input.node);
        for (const node of input.witnesses) this.#witnesses.add(node);
        break;
      case "failed": {
        const peer = this.#peer(input.peer, input.nowMs);
        peer.state = "idle";
        peer.askAtMs = input.nowMs + ASK_RETRY_MS;
        break;
      }
      case "write":
        this.#isWriteWaiting = true;
        break;
      case "woke":
        break;
      default:
        return unreachable(input);
    }
    const isExpired = input.nowMs >= this.#startedMs + CONFIRM_TIMEOUT_MS;
    const unheard = this.#pendingPeers(isExpired);
    if (unheard === undefined || (unheard.length > 0 && !(isExpired && this.#isWriteWaiting))) {
      return [...this.#askWhenDue(input.nowMs), ...this.#wake(input.nowMs)];
    }
    return this.#settle(unheard.length === 0 ? undefined : { kind: "unconfirmed", unheard });
  }

  #settle(doubt: RetireReason | undefined): readonly RollbackEffect[] {
    this.#isSettled = true;
    return [{ kind: "settle", doubt }];
  }

  /** Returns the peers that have not answered; `undefined` until the members are known. */
  #pendingPeers(isExpired: boolean): readonly string[] | undefined {
    if (this.#members === undefined) return undefined;
    const witnesses = [...this.#witnesses.difference(this.#heard)];
    // Any answer names all witnesses. Without one, a silent seed may be a member that this directory never knew.
    if (witnesses.length > 0 || (isExpired && this.#heard.size > 0)) return witnesses;
    return this.#members
      .filter(({ peer, isGone }) => this.#peers.get(peer)?.state !== "answered" && !(isExpired && isGone))
      .map(({ peer }) => peer);
  }

  #askWhenDue(nowMs: number): readonly RollbackEffect[] {
    return this.#reachable().flatMap((name) => {
      const peer = this.#peer(name, nowMs);
      if (peer.state !== "idle" || nowMs < peer.askAtMs) return [];
      peer.state = "asked";
      return [{ kind: "ask" as const, peer: name }];
    });
  }

  /** Schedules a wake for the next retry, or for the end of `CONFIRM_TIMEOUT_MS`. */
  #wake(nowMs: number): readonly RollbackEffect[] {
    const times = this.#reachable()
      .map((name) => this.#peer(name, nowMs))
      .flatMap(({ state, askAtMs }) => (state === "idle" ? [askAtMs] : []));
    const atMs = Math.min(...[...times, this.#startedMs + CONFIRM_TIMEOUT_MS].filter((time) => time > nowMs));
    return Number.isFinite(atMs) ? [{ kind: "wake", atMs }] : [];
  }

  #reachable(): readonly ConfirmingPeer[] {
    return (this.#members ?? []).filter(({ reachability }) => reachability === "reachable").map(({ peer }) => peer);
  }

  #peer(name: ConfirmingPeer, nowMs: number): Peer {
    const known = this.#peers.get(name);
    if (known !== undefined) return known;
    const fresh: Peer = { state: "idle", askAtMs: nowMs };
    this.#peers.set(name, fresh);
    return fresh;
  }
}
