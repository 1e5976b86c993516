/**
 * Decides when missing ops are pulled in a catch-up session, and from which peer.
 *
 * The delay depends on whether a stream will deliver the ops. An op that a third node already reports may still be in
 * flight, and pulling at once would send everything twice. So an origin with a subscription gets three quarters of a
 * round trip. Missing ops of other origins are pulled at once. So are ops that the publisher reports as no longer in
 * its log.
 *
 * One lost packet delays a pull for 200 ms, and two for 600 ms. So when a pull that stands in for a late stream is
 * overdue itself, it is hedged by a pull from the next holder. That is done only for a few ops, which are cheap to get
 * twice.
 */
import type { Origin } from "../../../shared/cluster/identity.ts";
import type { VersionVector } from "../../../shared/crdt/version-vector.ts";
import type { OriginRates } from "./origin-rates.ts";
import type { ReplicationPeer } from "./peer-state.ts";
import type { ReplicationEffect } from "./replication-io.ts";
import type { PeerKey } from "./spread.ts";

export const PULLS_MAX = 3;
/** Minimum time that a stream gets to deliver ops that other peers already report. */
export const STREAM_GRACE_MS_MIN = 150;
/** The grace period in round trips: an op that others report is at most half a round trip away, plus jitter. */
const STREAM_GRACE_ROUND_TRIPS = 0.75;
/** Time without progress after which ops that a stream should bring are pulled from the same peer. */
export const STREAM_STALLED_MS = 2_000;
/** Time beyond a round trip after which a pull of at most `HEDGED_OPS_MAX` ops is overdue. */
export const HEDGE_DELAY_MS = 100;
export const HEDGED_OPS_MAX = 32;

/** The reachable peers that hold missing ops, by origin. */
type Holders = ReadonlyMap<Origin, readonly ReplicationPeer[]>;

type Gap = { readonly upto: number; readonly sinceMs: number };

/** A live view of the replication machine's state. */
type ReplicationState = {
  readonly peers: ReadonlyMap<PeerKey, ReplicationPeer>;
  /** Peers from which this node wants the ops of some origin. */
  readonly sources: ReadonlySet<ReplicationPeer>;
  /** Peers that hold ops which are missing here. */
  readonly ahead: ReadonlySet<ReplicationPeer>;
  readonly rates: OriginRates;
  /** Ops that are durable or being applied. */
  readonly have: () => VersionVector;
};

export class PullScheduler {
  readonly #state: ReplicationState;
  readonly #gaps = new Map<Origin, Gap>();

  constructor(state: ReplicationState) {
    this.#state = state;
  }

  /** Returns the pulls to begin now, and when the next is due, which may be infinite. */
  schedule(nowMs: number): { readonly pulls: readonly ReplicationEffect[]; readonly nextPullMs: number } {
    const holders = this.#holdersOfMissing();
    return { pulls: this.#pullWhatIsMissing(holders, nowMs), nextPullMs: this.#nextPullMs(holders, nowMs) };
  }

  #pullWhatIsMissing(holders: Holders, nowMs: number): readonly ReplicationEffect[] {
    for (const origin of this.#gaps.keys()) if (!holders.has(origin)) this.#gaps.delete(origin);

    const effects: ReplicationEffect[] = [];
    for (const [origin, peers] of holders) {
      const gap = this.#gapOf(origin, nowMs);
      if (nowMs < this.#hedgeAtMs(origin) || this.#runningPulls() >= PULLS_MAX) continue;
      const nearest = peers
        .filter((peer) => this.#pullableAtMs(peer, origin, gap) <= nowMs)
        .toSorted((left, right) => left.roundTripMs - right.roundTripMs)[0];
      if (nearest === undefined) continue;
      nearest.pulling = new Map([...nearest.missing].map((missing) => [missing, nearest.known.entry(missing)]));
      nearest.overdueAtMs = nowMs + this.#hedgeDelayMs(nearest);
      effects.push({ kind: "pull", peer: nearest.key });
    }
    return effects;
  }

  #holdersOfMissing(): Holders {
    const holders = new Map<Origin, ReplicationPeer[]>();
    for (const peer of this.#state.ahead) {
      if (!peer.isReachable) continue;
      for (const origin of peer.missing) {
        const known = holders.get(origin);
        if (known === undefined) holders.set(origin, [peer]);
        else known.push(peer);
      }
    }
    return holders;
  }

  /** Returns the origin's gap. Its age resets whenever the contiguous prefix of ops advances. */
  #gapOf(origin: Origin, nowMs: number): Gap {
    const upto = this.#state.have().upto(origin);
    const known = this.#gaps.get(origin);
    if (known?.upto === upto) return known;
    const gap = { upto, sinceMs: nowMs };
    this.#gaps.set(origin, gap);
    return gap;
  }

  /** Returns the delay before a pull from `peer` is hedged: infinite, unless it is for a few ops of late streams. */
  #hedgeDelayMs({ missing, known, roundTripMs }: ReplicationPeer): number {
    const ops = missing
      .values()
      .reduce((sum, origin) => sum + known.highest(origin) - this.#state.have().upto(origin), 0);
    const isHedged = ops <= HEDGED_OPS_MAX && missing.values().every((origin) => this.#sourceOf(origin) !== undefined);
    return isHedged ? roundTripMs + HEDGE_DELAY_MS : Number.POSITIVE_INFINITY;
  }

  /** Returns until when pulls in progress are relied on for ops of `origin`; minus infinity when there are none. */
  #hedgeAtMs(origin: Origin): number {
    let untilMs = Number.NEGATIVE_INFINITY;
    for (const { pulling, overdueAtMs } of this.#state.ahead) {
      const entry = pulling?.get(origin);
      if (entry !== undefined && !this.#state.have().coversEntry(entry)) untilMs = Math.max(untilMs, overdueAtMs);
    }
    return untilMs;
  }

  /** Returns the peer whose stream should bring the ops of `origin`. */
  #sourceOf(origin: Origin): ReplicationPeer | undefined {
    return this.#state.sources
      .values()
      .find(({ isFollowed, wanted, lost }) => isFollowed && wanted.includes(origin) && !lost.has(origin));
  }

  #runningPulls(): number {
    return [...this.#state.peers.values()].filter(({ pulling }) => pulling !== undefined).length;
  }

  /** Returns when the missing ops of `origin` may be pulled from `peer`; infinite while they may not. */
  #pullableAtMs(peer: ReplicationPeer, origin: Origin, gap: Gap): number {
    if (peer.pulling !== undefined) return Number.POSITIVE_INFINITY;
    // After a refusal, ops that the peer's stream should bring are not pulled from that peer either.
    const isStreamed = peer.wanted.includes(origin) && !peer.lost.has(origin);
    if (peer.refusals > 0 && isStreamed) return Number.POSITIVE_INFINITY;
    const source = this.#sourceOf(origin);
    if (source === undefined) return Math.max(peer.pullAtMs, gap.sinceMs);
    // Ops of a throttled origin are not late, and pulling them would bypass the rate limit.
    const slowedUntilMs = this.#state.rates.slowedUntilMs(origin) + STREAM_STALLED_MS;
    const graceMs =
      source === peer
        ? STREAM_STALLED_MS
        : Math.max(STREAM_GRACE_MS_MIN, STREAM_GRACE_ROUND_TRIPS * source.roundTripMs);
    return Math.max(peer.pullAtMs, gap.sinceMs + graceMs, slowedUntilMs);
  }

  #nextPullMs(holders: Holders, nowMs: number): number {
    let next = Number.POSITIVE_INFINITY;
    const mayPull = holders.size > 0 && this.#runningPulls() < PULLS_MAX;
    for (const [origin, peers] of mayPull ? holders : []) {
      const hedgeAtMs = this.#hedgeAtMs(origin);
      if (hedgeAtMs >= next) continue;
      const gap = this.#gapOf(origin, nowMs);
      const pullableAtMs = Math.min(...peers.map((peer) => this.#pullableAtMs(peer, origin, gap)));
      next = Math.min(next, Math.max(hedgeAtMs, pullableAtMs));
    }
    return next;
  }
}
