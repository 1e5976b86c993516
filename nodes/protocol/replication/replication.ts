/**
 * Decides how this node obtains all other nodes' ops: which peers it subscribes to ("follows"), which ops it accepts,
 * and which peers it pulls from to fill gaps.
 *
 * A node follows the peers that its plan names (`planSpread`), and asks each for the ops of some origins: in a small
 * cluster each peer for its own, in a large one relays for those of others. It sends its version vector once and
 * receives what comes after. The publisher keeps one number for each origin and follower, and no queue, so a slow or
 * absent follower costs it nothing. Ops that are missing here and not on a stream are found by *heads*: a publisher
 * sends a few followers at a time the hash of its version vector, and a follower whose own differs requests the vector.
 * A gap that no stream is about to fill is pulled from the nearest holder. A pull is a catch-up session, the same
 * whether one op is missing or all (docs/internals/architecture.md, rules R1 to R4). `pull-scheduler.ts` decides when,
 * and from whom.
 *
 * The alternative was hinted handoff (queues kept for absent nodes). It ends when the sender's disk is full, and then
 * needs exactly this as its fallback.
 *
 * Sources: Corrosion's sync, garage's table sync, chitchat.
 */

import { backoffMs } from "../../../shared/backoff.ts";
import type { Origin } from "../../../shared/cluster/identity.ts";
import { type VectorEntry, VersionVector } from "../../../shared/crdt/version-vector.ts";
import { unreachable } from "../../../shared/invariant.ts";
import { RECEIVED_CHANGES_BURST, RECEIVED_CHANGES_PER_SECOND } from "../../../shared/limits.ts";
import type { Machine } from "../machine.ts";
import type { Rate } from "../token-bucket.ts";
import { OriginRates } from "./origin-rates.ts";
import { canBeFollowed, disconnect, newPeer, type ReplicationPeer, retryFollowing, unfollow } from "./peer-state.ts";
import { PullScheduler } from "./pull-scheduler.ts";
import type { Lag, ReplicationEffect, ReplicationInput } from "./replication-io.ts";
import type { PeerKey, SpreadPlan } from "./spread.ts";
import { Watermarks } from "./watermarks.ts";

/** A peer whose watermark is older than this counts as lagging; no healthy link is silent for so long. */
export const WATERMARK_STALE_MS = 10_000;
export const FOLLOW_RETRY_MS_MIN = 100;
export const FOLLOW_RETRY_MS_MAX = 500;
export const PULL_RETRY_MS_MIN = 250;
export const PULL_RETRY_MS_MAX = 30_000;
/** Backoff before subscribing again to a peer whose ops were rejected, in case it was repaired. */
export const REFUSED_RETRY_MS_MIN = 1_000;
export const REFUSED_RETRY_MS_MAX = 30_000;
/** Maximum number of former origins of a peer whose ops count for its lag. */
const RETIRED_KEPT_MAX = 8;
const RECEIVED_RATE: Rate = { perSecond: RECEIVED_CHANGES_PER_SECOND, burst: RECEIVED_CHANGES_BURST };

export class Replication implements Machine<ReplicationInput, ReplicationEffect> {
  #self: Origin;
  readonly #peers = new Map<PeerKey, ReplicationPeer>();
  /** Peers from which some origin is wanted. In a large cluster they are a minority, and a step skips the rest. */
  readonly #sources = new Set<ReplicationPeer>();
  /** Peers that hold ops which are missing here; usually none. */
  readonly #ahead = new Set<ReplicationPeer>();
  /** Ops that are durable here. */
  readonly #held: VersionVector;
  /** Highest number of each origin that is being applied. */
  readonly #applying = new Map<Origin, number>();
  /** Ops that are durable or being applied. */
  #accepted: VersionVector;
  readonly #pulls: PullScheduler;
  #quarantined: ReadonlySet<Origin> = new Set();
  readonly #watermarks = new Watermarks();
  readonly #rates: OriginRates;
  #plan: SpreadPlan | undefined;
  #wakeAtMs: number | undefined;
  /** The highest number of an own op that was reported as a contradiction. */
  #contradictedSeq = 0;

  /** `rate` limits the ops that are taken from streams, for each origin. */
  constructor(self: Origin, held: VersionVector, rate: Rate = RECEIVED_RATE) {
    this.#self = self;
    this.#rates = new OriginRates(rate);
    this.#held = held.clone();
    this.#accepted = held.clone();
    this.#pulls = new PullScheduler({
      peers: this.#peers,
      sources: this.#sources,
      ahead: this.#ahead,
      rates: this.#rates,
      have: () => this.#accepted,
    });
  }

  step(input: ReplicationInput): readonly ReplicationEffect[] {
    const handled = [...this.#handle(input), ...this.#followWhenDue(input.nowMs)];
    const { pulls, nextPullMs } = this.#pulls.schedule(input.nowMs);
    const effects = [...handled, ...pulls];
    const wakeAtMs = this.#nextWakeMs(nextPullMs);
    if (wakeAtMs === this.#wakeAtMs || wakeAtMs === undefined) return effects;
    this.#wakeAtMs = wakeAtMs;
    return [...effects, { kind: "wake", atMs: wakeAtMs }];
  }

  wantedFrom(peer: PeerKey): readonly Origin[] {
    return this.#peers.get(peer)?.wanted ?? [];
  }

  /** Reports whether anything that is missing here and that `peer` holds could be pulled from another peer. */
  isHeldElsewhere(peer: PeerKey): boolean {
    const missing = this.#peers.get(peer)?.missing;
    if (missing === undefined) return false;
    const others = this.#ahead.values().filter(({ key, isReachable }) => key !== peer && isReachable);
    return others.some((other) => other.pulling === undefined && !other.missing.isDisjointFrom(missing));
  }

  /** Returns the age in ms of the origin's watermark (its closed timestamp), or `undefined` if it has none yet. */
  closedAgoMs(origin: Origin, nowMs: number): number | undefined {
    return this.#watermarks.agoMs(origin, nowMs);
  }

  lag(nowMs: number): readonly Lag[] {
    const peers = [...this.#peers.values()];
    // For every other origin, no peer has reported more than is durable here.
    const behind = new Set([
      ...this.#applying.keys(),
      ...this.#quarantined,
      ...this.#ahead.values().flatMap(({ missing }) => missing),
    ]);
    const pendingOf = (origin: Origin): number =>
      behind.has(origin) ? Math.max(0, ...peers.map(({ known }) => known.upto(origin) - this.#held.upto(origin))) : 0;
    return peers.map(({ key, origin, retired, isReachable, sinceMs }) => {
      const pendingOps = retired.reduce((sum, former) => sum + pendingOf(former), pendingOf(origin));
      const lagMs = this.lagMs({ origin, pendingOps, sinceMs }, nowMs);
      return { peer: key, origin, isReachable, pendingOps, lagMs };
    });
  }

  /**
   * Returns for how long ops of an origin, which has been known since `sinceMs`, may have been missing; 0 while none is
   * pending and its watermark is recent.
   */
  lagMs(
    { origin, pendingOps, sinceMs }: Pick<Lag, "origin" | "pendingOps"> & { readonly sinceMs: number },
    nowMs: number,
  ): number {
    const closedAgoMs = this.closedAgoMs(origin, nowMs) ?? Math.max(0, nowMs - sinceMs);
    return pendingOps > 0 || closedAgoMs > WATERMARK_STALE_MS ? closedAgoMs : 0;
  }

  #handle(input: ReplicationInput): readonly ReplicationEffect[] {
    switch (input.kind) {
      case "appeared":
        return this.#onAppeared(input);
      case "vanished":
        return this.#onVanished(input);
      case "forgotten":
        return this.#onForgotten(input);
      case "planned":
        return this.#onPlanned(input.plan);
      case "received":
        return this.#onReceived(input);
      case "heads":
        return this.#onHeads(input);
      case "heartbeat":
        return this.#onHeartbeat(input);
      case "lost":
        return this.#onLost(input);
      case "committed":
        return this.#onCommitted(input.held);
      case "refused":
        return this.#onRefused(input);
      case "ended":
        return this.#onEnded(input);
      case "pulled":
        return this.#onPulled(input);
      case "origin-rotated":
        return this.#onOriginRotated(input);
      case "quarantined":
        return this.#onQuarantined(input);
      case "woke":
        this.#wakeAtMs = undefined;
        return [];
      default:
        return unreachable(input);
    }
  }

  #onAppeared({ peer: key, origin, boot, roundTripMs, nowMs }: InputOf<"appeared">): readonly ReplicationEffect[] {
    const known = this.#peers.get(key);
    if (known === undefined || known.origin !== origin) {
      const effects = known === undefined ? [] : this.#dropPeer(known);
      const wanted = this.#plan === undefined ? [origin] : (this.#plan.get(key) ?? []);
      const past = known === undefined ? { retired: [], sinceMs: nowMs } : this.#carriedOver(known, origin, nowMs);
      const peer = newPeer({ key, origin, boot, roundTripMs, wanted, ...past }, nowMs);
      this.#peers.set(key, peer);
      if (wanted.length > 0) this.#sources.add(peer);
      return effects;
    }
    const hasRestarted = known.boot !== boot;
    known.boot = boot;
    known.roundTripMs = roundTripMs;
    if (known.isReachable && !hasRestarted) return [];
    // A stream opened before the peer restarted may be half open, and would stay silent.
    const effects = disconnect(known);
    known.isReachable = true;
    if (hasRestarted) this.#forgetKnown(known);
    known.pullFailures = 0;
    known.pullAtMs = nowMs;
    return effects;
  }

  /** Returns the state that carries over to a peer's `next` origin, so that a new origin does not reset its lag. */
  #carriedOver(
    { origin, retired, sinceMs }: ReplicationPeer,
    next: Origin,
    nowMs: number,
  ): Pick<ReplicationPeer, "retired" | "sinceMs"> {
    const closedAgoMs = this.closedAgoMs(origin, nowMs);
    return {
      retired: [...retired.filter((former) => former !== next), origin].slice(-RETIRED_KEPT_MAX),
      sinceMs: closedAgoMs === undefined ? sinceMs : nowMs - closedAgoMs,
    };
  }

  #onVanished({ peer: key }: InputOf<"vanished">): readonly ReplicationEffect[] {
    const peer = this.#peers.get(key);
    if (peer === undefined) return [];
    peer.isReachable = false;
    return disconnect(peer);
  }

  #onForgotten({ peer: key }: InputOf<"forgotten">): readonly ReplicationEffect[] {
    const peer = this.#peers.get(key);
    this.#peers.delete(key);
    return peer === undefined ? [] : this.#dropPeer(peer);
  }

  /** Ends the subscription and the pull with a peer that is forgotten or replaced. */
  #dropPeer(peer: ReplicationPeer): readonly ReplicationEffect[] {
    this.#sources.delete(peer);
    this.#ahead.delete(peer);
    return disconnect(peer);
  }

  #onPlanned(plan: SpreadPlan): readonly ReplicationEffect[] {
    this.#plan = plan;
    this.#sources.clear();
    const effects: ReplicationEffect[] = [];
    for (const peer of this.#peers.values()) {
      const wanted = plan.get(peer.key) ?? [];
      if (wanted.length > 0) this.#sources.add(peer);
      const hasNewOrigins = wanted.some((origin) => !peer.wanted.includes(origin));
      if (!hasNewOrigins && wanted.length === peer.wanted.length) continue;
      peer.wanted = wanted;
      peer.lost.clear();
      if (!peer.isFollowed) continue;
      // A heartbeat in flight was sent before the new origins were wanted, but would seem to cover them. So the stream
      // is opened again.
      if (hasNewOrigins || wanted.length === 0) effects.push(...unfollow(peer));
      else effects.push({ kind: "want", peer: peer.key });
    }
    return effects;
  }

  #onReceived({ peer: key, batch, nowMs }: InputOf<"received">): readonly ReplicationEffect[] {
    const peer = this.#peers.get(key);
    if (peer?.isFollowed !== true) return [];
    const { origin, from, ops } = batch;
    const to = from + ops.length - 1;
    if (from < 1 || to < from) return this.#backOff(peer, nowMs);
    peer.streamFailures = 0;
    peer.lost.delete(origin);
    if (origin === this.#self) return this.#contradictIfBehind(peer, to);

    const upto = this.#accepted.upto(origin);
    if (to <= upto) return [];
    if (from > upto + 1) {
      // The ops in between were lost on the way. A new stream begins at what is durable here.
      return retryFollowing(peer, nowMs, FOLLOW_RETRY_MS_MIN);
    }
    this.#applying.set(origin, to);
    this.#accepted.advance(origin, to);
    this.#forgetMissing(origin);
    const untilMs = this.#rates.take(origin, to - upto, nowMs);
    const slow = untilMs === undefined ? [] : [{ kind: "slow", peer: key, origin, untilMs } as const];
    return [{ kind: "apply", peer: key, batch }, ...slow];
  }

  #onHeads({ peer: key, held, closedAgoMs, nowMs }: InputOf<"heads">): readonly ReplicationEffect[] {
    const peer = this.#peers.get(key);
    if (peer?.isFollowed !== true) return [];
    peer.streamFailures = 0;
    peer.known.merge(held);
    if (peer.known.isOversized) {
      // Each frame is within the limits, but they add up.
      this.#forgetKnown(peer);
      return this.#backOff(peer, nowMs);
    }
    this.#noteMissing(peer, held.entries());
    this.#recordWatermark(peer, [peer.origin], held, nowMs - closedAgoMs);
    return this.#contradictIfBehind(peer, held.highest(this.#self));
  }

  #onHeartbeat({ peer: key, isSame, closedAgoMs, nowMs }: InputOf<"heartbeat">): readonly ReplicationEffect[] {
    const peer = this.#peers.get(key);
    if (peer?.isFollowed !== true) return [];
    peer.streamFailures = 0;
    if (closedAgoMs !== undefined) {
      const origins = peer.wanted.filter((origin) => !peer.lost.has(origin));
      // The stream is in order: what was sent before the heartbeat is here, or being applied.
      this.#recordWatermark(peer, origins, this.#accepted, nowMs - closedAgoMs);
    }
    return isSame === false ? [{ kind: "ask", peer: key }] : [];
  }

  /**
   * Records watermarks. Readers apply one to all of a node's writes, but it covers only its current origin.
   * Retired origins are not announced, so the first watermark waits for all other ops that the peer held at that time.
   */
  #recordWatermark(peer: ReplicationPeer, origins: readonly Origin[], sent: VersionVector, atMs: number): void {
    const fresh = origins.filter((origin) => !this.#watermarks.has(origin) && !peer.prerequisites.has(origin));
    if (fresh.length > 0) {
      const ahead = [...peer.missing, ...this.#applying.keys(), ...this.#quarantined].map((one) =>
        peer.known.entry(one),
      );
      for (const origin of fresh) peer.prerequisites.set(origin, ahead);
    }
    for (const origin of origins) {
      const before = peer.prerequisites.get(origin) ?? [];
      if (before.some((entry) => entry.origin !== origin && this.#isPending(entry))) continue;
      peer.prerequisites.delete(origin);
      this.#watermarks.add(origin, { upto: sent.upto(origin), atMs }, this.#held.upto(origin));
    }
  }

  /** Reports whether ops of `entry` are not yet durable here, but will be without an operator's help. */
  #isPending(entry: VectorEntry): boolean {
    return !this.#held.coversEntry(entry) && !this.#quarantined.has(entry.origin);
  }

  #onLost({ peer: key, origin }: InputOf<"lost">): readonly ReplicationEffect[] {
    const peer = this.#peers.get(key);
    if (peer?.isFollowed === true && peer.wanted.includes(origin)) peer.lost.add(origin);
    return [];
  }

  #onCommitted(held: VersionVector): readonly ReplicationEffect[] {
    const effects: ReplicationEffect[] = [];
    const toAck = new Set<ReplicationPeer>();
    for (const { origin, upto } of held.entries()) {
      const isProgress = upto > this.#held.upto(origin);
      this.#held.merge(VersionVector.from([held.entry(origin)]));
      if ((this.#applying.get(origin) ?? 0) <= this.#held.upto(origin)) this.#applying.delete(origin);
      this.#accepted.merge(VersionVector.from([held.entry(origin)]));
      this.#forgetMissing(origin);
      this.#watermarks.onDurable(origin, this.#held.upto(origin));
      if (!isProgress) continue;
      for (const peer of this.#sources) {
        if (!peer.wanted.includes(origin)) continue;
        peer.refusals = 0;
        if (peer.isFollowed) toAck.add(peer);
      }
    }
    for (const { key } of toAck) effects.push({ kind: "ack", peer: key });
    return effects;
  }

  #onRefused({ peer: key, origin, nowMs }: InputOf<"refused">): readonly ReplicationEffect[] {
    this.#applying.delete(origin);
    this.#recomputeMissing();
    const peer = this.#peers.get(key);
    return peer === undefined ? [] : this.#backOff(peer, nowMs);
  }

  #onEnded({ peer: key, nowMs }: InputOf<"ended">): readonly ReplicationEffect[] {
    const peer = this.#peers.get(key);
    if (peer === undefined) return [];
    peer.isFollowed = false;
    peer.streamFailures += 1;
    peer.followAtMs =
      nowMs + backoffMs({ firstMs: FOLLOW_RETRY_MS_MIN, maxMs: FOLLOW_RETRY_MS_MAX }, peer.streamFailures);
    return [];
  }

  #onPulled({ peer: key, outcome, nowMs }: InputOf<"pulled">): readonly ReplicationEffect[] {
    const peer = this.#peers.get(key);
    if (peer?.pulling === undefined) return [];
    const { pulling } = peer;
    peer.pulling = undefined;
    // A complete session that did not deliver the expected ops counts as failed, or it would repeat for ever.
    const isDone =
      outcome === "complete" &&
      pulling.values().every((entry) => this.#accepted.coversEntry(entry) || this.#quarantined.has(entry.origin));
    const retryMs = outcome === "refused" ? REFUSED_RETRY_MS_MIN : PULL_RETRY_MS_MIN;
    peer.pullFailures = isDone ? 0 : peer.pullFailures + 1;
    peer.pullAtMs = isDone
      ? nowMs
      : nowMs + backoffMs({ firstMs: retryMs, maxMs: PULL_RETRY_MS_MAX }, peer.pullFailures);
    // A stream sends no watermarks for an origin in `lost` (no longer in the peer's log), so reopen it once the gap is
    // filled. Clearing `lost` is not enough: a heartbeat in flight may predate later ops of that origin.
    return [...this.#sources].flatMap((other) =>
      this.#hasRecoveredLost(other) ? retryFollowing(other, nowMs, 0) : [],
    );
  }

  /** Reports whether ops that the peer's stream could not deliver have arrived another way. */
  #hasRecoveredLost({ isFollowed, lost, known }: ReplicationPeer): boolean {
    return isFollowed && lost.values().some((origin) => this.#accepted.coversEntry(known.entry(origin)));
  }

  /** Restarts all streams and sessions: the running ones omit the former origin's ops, which are missing here. */
  #onOriginRotated({ self, nowMs }: InputOf<"origin-rotated">): readonly ReplicationEffect[] {
    this.#self = self;
    this.#contradictedSeq = 0;
    for (const peer of this.#peers.values()) this.#noteMissing(peer, peer.known.entries());
    return [...this.#peers.values()].flatMap((peer) => {
      const effects = disconnect(peer);
      peer.followAtMs = nowMs;
      peer.pullAtMs = nowMs;
      return effects;
    });
  }

  /**
   * Replaces the list of quarantined origins. Ops of theirs that were being applied are on the disk, but do not count
   * as held. When an origin is released, the missing rest is pulled, and its stream is opened again: that may have
   * passed ops for which the quarantine had no room, and its heartbeats would seem to cover them.
   */
  #onQuarantined({ origins, nowMs }: InputOf<"quarantined">): readonly ReplicationEffect[] {
    const released = [...this.#quarantined].filter((origin) => !origins.includes(origin));
    this.#quarantined = new Set(origins);
    for (const origin of origins) for (const peer of this.#ahead) this.#dropGap(peer, origin);
    if (released.length === 0) return [];
    for (const origin of released) this.#applying.delete(origin);
    // Sessions that failed because of a quarantined origin may succeed after its release.
    for (const peer of this.#peers.values()) {
      peer.pullFailures = 0;
      peer.pullAtMs = Math.min(peer.pullAtMs, nowMs);
    }
    this.#recomputeMissing();
    return [...this.#sources]
      .filter(({ wanted }) => wanted.some((origin) => released.includes(origin)))
      .flatMap((peer) => retryFollowing(peer, nowMs, 0));
  }

  #recomputeMissing(): void {
    this.#accepted = this.#held.clone();
    for (const [applying, to] of this.#applying) this.#accepted.advance(applying, to);
    for (const peer of this.#peers.values()) this.#noteMissing(peer, peer.known.entries());
  }

  #backOff(peer: ReplicationPeer, nowMs: number): readonly ReplicationEffect[] {
    peer.refusals += 1;
    const retry = { firstMs: REFUSED_RETRY_MS_MIN, maxMs: REFUSED_RETRY_MS_MAX };
    return retryFollowing(peer, nowMs, backoffMs(retry, peer.refusals));
  }

  /**
   * Reports a contradiction when a peer holds more of this node's own ops than were committed here, once for each
   * number. Unless their commit is about to end, the data directory was rolled back to an earlier state, and the next
   * op would reuse a number.
   */
  #contradictIfBehind({ key }: ReplicationPeer, seq: number): readonly ReplicationEffect[] {
    if (seq <= Math.max(this.#contradictedSeq, this.#held.upto(this.#self))) return [];
    this.#contradictedSeq = seq;
    return [{ kind: "contradict", peer: key, origin: this.#self, seq }];
  }

  #followWhenDue(nowMs: number): readonly ReplicationEffect[] {
    const effects: ReplicationEffect[] = [];
    for (const peer of this.#sources) {
      if (!canBeFollowed(peer) || nowMs < peer.followAtMs) continue;
      peer.isFollowed = true;
      peer.lost.clear();
      effects.push({ kind: "follow", peer: peer.key });
    }
    return effects;
  }

  #noteMissing(peer: ReplicationPeer, entries: readonly VectorEntry[]): void {
    for (const entry of entries) {
      if (entry.origin === this.#self || this.#quarantined.has(entry.origin)) continue;
      if (this.#accepted.coversEntry(entry)) continue;
      peer.missing.add(entry.origin);
      this.#ahead.add(peer);
    }
  }

  /** Updates what is missing after more of `origin` has come. */
  #forgetMissing(origin: Origin): void {
    for (const peer of this.#ahead) {
      if (peer.missing.has(origin) && this.#accepted.coversEntry(peer.known.entry(origin))) this.#dropGap(peer, origin);
    }
  }

  #dropGap(peer: ReplicationPeer, origin: Origin): void {
    peer.missing.delete(origin);
    if (peer.missing.size === 0) this.#ahead.delete(peer);
  }

  /** Forgets what a restarted peer said it holds: its data directory may be in another state. */
  #forgetKnown(peer: ReplicationPeer): void {
    peer.known = new VersionVector();
    peer.missing.clear();
    peer.prerequisites.clear();
    this.#ahead.delete(peer);
  }

  /** Returns when the next stream or pull is due. */
  #nextWakeMs(nextPullMs: number): number | undefined {
    let next = nextPullMs;
    for (const peer of this.#sources) if (canBeFollowed(peer)) next = Math.min(next, peer.followAtMs);
    return Number.isFinite(next) ? next : undefined;
  }
}

type InputOf<Kind extends ReplicationInput["kind"]> = ReplicationInput & { readonly kind: Kind };
