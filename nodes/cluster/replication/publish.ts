import type { NodeId, Origin, Region } from "../../../shared/cluster/identity.ts";
import { type VectorEntry, VersionVector, vectorHash } from "../../../shared/crdt/version-vector.ts";
import { InvariantError, unreachable } from "../../../shared/invariant.ts";
import { OP_CREDIT_BYTES, VECTOR_RANGES_SENT_MAX } from "../../../shared/limits.ts";
import type { NodeInfo, OpBatch, PublisherFrame, SubscriberFrame } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import { creditOf } from "../../protocol/replication/credit.ts";
import { REFUSED_RETRY_MS_MAX } from "../../protocol/replication/replication.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { Notifier } from "../runtime/notifier.ts";
import { Tasks } from "../runtime/tasks.ts";
import { type HashDue, HashRounds } from "./hash-rounds.ts";

/** Time between two heartbeats to a subscriber, unless there are many subscribers. */
export const HEARTBEAT_PERIOD_MS = 1_000;
/**
 * The heartbeat period grows by this much per subscriber, so that idle traffic does not grow with their number. A
 * heartbeat takes some 32 bytes with its framing, and idle traffic should stay under 400 bytes/s.
 */
const HEARTBEAT_MS_PER_SUBSCRIBER = 90;
/** The maximum heartbeat period. A subscriber drops a stream that is silent for much longer. */
export const HEARTBEAT_PERIOD_MS_MAX = 5_000;
/**
 * The most ranges of ops beyond a gap that are announced during a local catch-up session. They are many and change with
 * every commit, so only the last, which others may be missing, are sent. All follow when the session ends.
 */
const RANGES_IN_SESSION_MAX = 1_000;
/** Time without a commit after which a catch-up session counts as over or interrupted. */
const SESSION_IDLE_MS = 1_000;
/** The most new version vector entries that are sent to a subscriber unrequested. */
const UNANNOUNCED_ENTRIES_MAX = 8;
const FIRST_ACK_TIMEOUT_MS = 10_000;
/** A subscriber that failed to store ops requests them again within this time. One that does not uses a relay. */
const RESUBSCRIBE_MS_MAX = 2 * REFUSED_RETRY_MS_MAX;
/** Weight of the newest batch in the mean size of an op. */
const OP_BYTES_SMOOTHING = 1 / 16;

export type PublishDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly metadata: Pick<Metadata, "self" | "versionVector" | "upto" | "chain" | "onCommitted" | "opsFrom">;
  /** Returns an origin's watermark, as an age: all its older ops have been applied here. */
  readonly closedAgoMs: (origin: Origin) => number | undefined;
};

type Subscriber = {
  readonly region: Region;
  /** The highest op of this node that the subscriber has acknowledged as durable. */
  acked: number;
  /** Since when the subscriber has been reachable without subscribing to this node's ops. */
  idleSinceMs: number;
};

type Stream = {
  readonly follower: NodeId;
  readonly notifier: Notifier;
  readonly ending: AbortController;
  /** The next op to send, of each origin that the subscriber wants. */
  next: Map<Origin, number>;
  /** By origin, the sequence number that was reported to the subscriber as no longer being in the op log. */
  readonly lost: Map<Origin, number>;
  hasAcked: boolean;
  /** Whether a watermark for all wanted origins has been available at any time so far. */
  hadWatermark: boolean;
  granted: number;
  sent: number;
  /** Whether the subscriber must be sent the heads: this node's highest sequence number for each origin. */
  areHeadsDue: boolean;
  hashDue: HashDue | undefined;
  /** The part of this node's version vector that the subscriber knows. */
  readonly announced: VersionVector;
};

/**
 * Answers `PeerCalls.replicate`: streams each origin's ops in order. Each subscriber (`follower`) has one cursor
 * for each origin, the next op to send. Nothing is queued for it: the op log is the queue, and each subscriber reads it
 * at its own pace. Only durable ops are ever read, so a crash cannot undo an op that a peer has seen. A
 * subscriber that grants no credit is sent heartbeats and nothing else.
 */
export class Publish {
  readonly #deps: PublishDeps;
  readonly #stopping = new AbortController();
  readonly #acks = new Tasks();
  readonly #subscribers = new Map<NodeId, Subscriber>();
  readonly #streams = new Set<Stream>();
  readonly #hashRounds: HashRounds<Stream>;
  #stopListening: () => void = () => undefined;
  /** The cached hash of the version vector. */
  #hash: Uint8Array | undefined;
  #meanOpBytes = 0;
  #committedAtMs = Number.NEGATIVE_INFINITY;

  constructor(deps: PublishDeps) {
    this.#deps = deps;
    this.#hashRounds = new HashRounds(deps.timers, deps.clock, this.#streams, (stream, due) => {
      stream.hashDue = due;
      if (due === "at-once") stream.notifier.notify();
    });
  }

  /** Ends when `acks` ends, when `signal` aborts, or when the node stops. */
  async *frames(
    caller: NodeInfo,
    acks: AsyncIterable<SubscriberFrame>,
    signal: AbortSignal,
  ): AsyncGenerator<PublisherFrame, void, void> {
    const stream: Stream = {
      follower: caller.node,
      notifier: new Notifier(),
      ending: new AbortController(),
      next: new Map([[this.#deps.metadata.self.origin, 1]]),
      lost: new Map(),
      hasAcked: false,
      hadWatermark: false,
      granted: OP_CREDIT_BYTES,
      sent: 0,
      areHeadsDue: true,
      hashDue: undefined,
      announced: new VersionVector(),
    };
    const ended = AbortSignal.any([signal, stream.ending.signal, this.#stopping.signal]);
    if (ended.aborted) return;
    this.#open(stream);
    this.#acks.begin(async () => await this.#readFrames(caller, acks, stream));
    try {
      if (!stream.hasAcked) await this.#awaitFirstAck(stream, ended);
      if (stream.hasAcked) yield* this.#framesOf(stream, ended);
    } finally {
      this.#close(stream);
      stream.ending.abort(new Error("the stream has ended"));
    }
  }

  /** Starts tracking the backlog of `members` that have not subscribed since startup, from the current op on. */
  trackSubscribers(members: readonly { readonly node: NodeId; readonly region: Region }[]): void {
    const { metadata, clock } = this.#deps;
    const since = { acked: metadata.upto(metadata.self.origin), idleSinceMs: clock.monotonicMs() };
    for (const { node, region } of members) this.#subscribers.getOrInsert(node, { region, ...since });
  }

  /**
   * Sets each region's backlog gauge from its slowest subscriber. Ignores `departed` nodes, and `reachable` nodes
   * that have not subscribed for a while, since those get this node's ops through a relay.
   */
  setGauges(departed: ReadonlySet<NodeId>, reachable: ReadonlySet<NodeId>): void {
    const { metadata, telemetry, clock } = this.#deps;
    const nowMs = clock.monotonicMs();
    const { origin } = metadata.self;
    const head = metadata.upto(origin);
    const subscribed = new Set(
      [...this.#streams].filter(({ next }) => next.has(origin)).map(({ follower }) => follower),
    );
    const pending = new Map<Region, number>();
    for (const [node, follower] of this.#subscribers) {
      if (subscribed.has(node) || !reachable.has(node)) follower.idleSinceMs = nowMs;
      const isRelayed = nowMs - follower.idleSinceMs > RESUBSCRIBE_MS_MAX;
      if (departed.has(node) || isRelayed) follower.acked = head;
      const { region, acked } = follower;
      pending.set(region, Math.max(pending.get(region) ?? 0, head - acked));
    }
    for (const [target, items] of pending) {
      telemetry.set("meridian_replication_pending_items", { target }, items);
      telemetry.set("meridian_replication_pending_bytes", { target }, Math.round(items * this.#meanOpBytes));
    }
  }

  /** Ends all streams, so that subscribers resubscribe: this node writes under another origin. */
  endStreams(): void {
    for (const follower of this.#subscribers.values()) follower.acked = 0;
    for (const { ending } of this.#streams) ending.abort(new Error("this node goes on under a new origin"));
  }

  stop(): void {
    this.#stopping.abort(new Error("the node is shutting down"));
    // The streams close themselves a moment later, but nobody waits for that.
    this.#hashRounds.stop();
  }

  #open(stream: Stream): void {
    if (this.#streams.size === 0) {
      this.#stopListening = this.#deps.metadata.onCommitted((committed) => this.#onCommitted(committed));
    }
    this.#streams.add(stream);
    this.#hashRounds.start();
    this.#countStreams();
  }

  #close(stream: Stream): void {
    this.#streams.delete(stream);
    this.#countStreams();
    if (this.#streams.size > 0) return;
    this.#hashRounds.stop();
    this.#stopListening();
    this.#hash = undefined;
  }

  #onCommitted(committed: VersionVector): void {
    this.#hash = undefined;
    this.#committedAtMs = this.#deps.clock.monotonicMs();
    const origins = committed.entries().map(({ origin }) => origin);
    // A commit without ops, such as a membership update, changes nothing that a subscriber could miss.
    if (origins.length > 0) this.#hashRounds.markActive();
    for (const stream of this.#streams) if (origins.some((origin) => stream.next.has(origin))) stream.notifier.notify();
  }

  async #awaitFirstAck(stream: Stream, ended: AbortSignal): Promise<void> {
    const { clock, timers } = this.#deps;
    const endMs = clock.monotonicMs() + FIRST_ACK_TIMEOUT_MS;
    while (!stream.hasAcked && !ended.aborted) {
      const leftMs = endMs - clock.monotonicMs();
      if (leftMs <= 0) return;
      await stream.notifier.nextWithin(timers, leftMs, ended);
    }
  }

  async *#framesOf(stream: Stream, ended: AbortSignal): AsyncGenerator<PublisherFrame, void, void> {
    const { clock, timers } = this.#deps;
    let heartbeatAtMs = clock.monotonicMs() + HEARTBEAT_PERIOD_MS;
    while (!ended.aborted) {
      const frame = this.#headsIfDue(stream) ?? (await this.#nextOps(stream));
      if (frame !== undefined) {
        yield frame;
        continue;
      }
      // `#keepAliveFrame` may write, and the node may have closed its store while the log was read.
      if (this.#stopping.signal.aborted) return;
      const heartbeatInMs = stream.hashDue === "at-once" ? 0 : heartbeatAtMs - clock.monotonicMs();
      if (heartbeatInMs > 0) {
        await stream.notifier.nextWithin(timers, heartbeatInMs, ended);
        continue;
      }
      const keepAlive = this.#keepAliveFrame(stream);
      yield keepAlive;
      // Only a heartbeat resets the timer: heads have no watermark for relayed ops, and could starve the heartbeats.
      if (keepAlive.kind !== "heartbeat") continue;
      const scaledPeriodMs = Math.min(HEARTBEAT_PERIOD_MS_MAX, this.#streams.size * HEARTBEAT_MS_PER_SUBSCRIBER);
      heartbeatAtMs = clock.monotonicMs() + Math.max(HEARTBEAT_PERIOD_MS, scaledPeriodMs);
    }
  }

  #headsIfDue(stream: Stream): PublisherFrame | undefined {
    if (!stream.areHeadsDue) return undefined;
    stream.areHeadsDue = false;
    return this.#heads(stream);
  }

  #heads(stream: Stream): PublisherFrame {
    const { metadata, clock } = this.#deps;
    const own = metadata.versionVector(this.#rangesMax()).entry(metadata.self.origin);
    const held = VersionVector.from([...this.#unannounced(stream), own]).truncated(this.#rangesMax());
    stream.announced.merge(held);
    // Read at the same moment as `held`.
    const chains = held.entries().flatMap(({ origin }) => {
      const chain = metadata.chain(origin);
      return chain.length === 0 ? [] : [[origin, chain] as const];
    });
    // An op is in the version vector before it is acknowledged, so this node's own watermark is the present.
    return { kind: "heads", held, chains: new Map(chains), closedAgoMs: 0, sentMs: clock.monotonicMs() };
  }

  /** Returns the version vector entries that were neither announced nor sent on this stream. */
  #unannounced({ announced }: Stream): readonly VectorEntry[] {
    // Truncate first: copying and comparing all ranges four times a second would slow down a long session.
    const held = this.#deps.metadata.versionVector(this.#rangesMax());
    return held.entries().filter((entry) => !announced.coversEntry(entry));
  }

  #rangesMax(): number {
    const isInSession = this.#deps.clock.monotonicMs() - this.#committedAtMs < SESSION_IDLE_MS;
    return isInSession ? RANGES_IN_SESSION_MAX : VECTOR_RANGES_SENT_MAX;
  }

  /** Returns the subscriber's next batch, or `lost` if it needs a catch-up session. Serves the origins round-robin. */
  async #nextOps(stream: Stream): Promise<PublisherFrame | undefined> {
    const { metadata } = this.#deps;
    if (stream.sent >= stream.granted) return undefined;
    for (const [origin, next] of stream.next) {
      if (next > metadata.upto(origin) || stream.lost.get(origin) === next) continue;
      const batch = await metadata.opsFrom(origin, next);
      // Meanwhile the subscriber may have acknowledged more, or want other origins.
      if (stream.next.get(origin) !== next) return await this.#nextOps(stream);
      if (batch === undefined) {
        stream.lost.set(origin, next);
        return { kind: "lost", origin };
      }
      this.#recordSent(stream, batch);
      return { kind: "ops", batch };
    }
    return undefined;
  }

  #recordSent(stream: Stream, { origin, from, ops }: OpBatch): void {
    // Move this origin to the end of the round-robin order.
    stream.next.delete(origin);
    stream.next.set(origin, from + ops.length);
    stream.lost.delete(origin);
    stream.announced.advance(origin, from + ops.length - 1);
    stream.sent += creditOf({ ops });
    const mean = ops.reduce((sum, op) => sum + op.length, 0) / ops.length;
    this.#meanOpBytes += this.#meanOpBytes === 0 ? mean : OP_BYTES_SMOOTHING * (mean - this.#meanOpBytes);
  }

  /** Returns a heartbeat, or the heads if a hash is due and only a few entries are new: that saves a request. */
  #keepAliveFrame(stream: Stream): PublisherFrame {
    if (!stream.hadWatermark && this.#watermarkAgeMs(stream) !== undefined) {
      stream.hadWatermark = true;
      // A relay's watermark assumes the ops of a node's retired origins, so the subscriber must learn of them first.
      const isRelay = stream.next.keys().some((origin) => origin !== this.#deps.metadata.self.origin);
      if (isRelay && this.#unannounced(stream).length > 0) return this.#heads(stream);
    }
    const unannounced = stream.hashDue === undefined ? 0 : this.#unannounced(stream).length;
    if (unannounced === 0 || unannounced > UNANNOUNCED_ENTRIES_MAX) return this.#heartbeat(stream);
    stream.hashDue = undefined;
    return this.#heads(stream);
  }

  #heartbeat(stream: Stream): PublisherFrame {
    const closedAgoMs = this.#watermarkAgeMs(stream);
    const isHashDue = stream.hashDue !== undefined;
    stream.hashDue = undefined;
    if (isHashDue) this.#hash ??= vectorHash(this.#deps.metadata.versionVector());
    const sentMs = this.#deps.clock.monotonicMs();
    return { kind: "heartbeat", hash: isHashDue ? this.#hash : undefined, closedAgoMs, sentMs };
  }

  /** Returns the stream's watermark, as an age: all older ops of the wanted origins were sent. Or `undefined`. */
  #watermarkAgeMs(stream: Stream): number | undefined {
    const { metadata, closedAgoMs } = this.#deps;
    let oldestMs = 0;
    for (const [origin, next] of stream.next) {
      if (stream.lost.get(origin) === next) continue;
      const agoMs = origin === metadata.self.origin ? 0 : closedAgoMs(origin);
      if (agoMs === undefined || next <= metadata.upto(origin)) return undefined;
      oldestMs = Math.max(oldestMs, agoMs);
    }
    return oldestMs;
  }

  async #readFrames(caller: NodeInfo, frames: AsyncIterable<SubscriberFrame>, stream: Stream): Promise<void> {
    try {
      for await (const frame of frames) {
        this.#handleFrame(caller, frame, stream);
        stream.notifier.notify();
      }
    } catch (cause) {
      // The subscriber disconnected; it will resubscribe when it can.
      if (cause instanceof InvariantError) throw cause;
    } finally {
      stream.ending.abort(new Error("the follower has ended the stream"));
    }
  }

  #handleFrame(caller: NodeInfo, frame: SubscriberFrame, stream: Stream): void {
    switch (frame.kind) {
      case "ack":
        this.#handleAck(caller, frame.held, stream);
        return;
      case "want": {
        const former = stream.next;
        stream.next = new Map(
          frame.wanted.map(({ origin, after }) => [origin, Math.max(after + 1, former.get(origin) ?? 1)]),
        );
        stream.lost.clear();
        return;
      }
      case "credit":
        stream.granted = Math.max(stream.granted, frame.granted);
        return;
      case "ask":
        stream.areHeadsDue = true;
        return;
      default:
        unreachable(frame);
    }
  }

  /** An acknowledgement may skip ops: a subscriber that is behind the log's start uses a catch-up session. */
  #handleAck(caller: NodeInfo, held: VersionVector, stream: Stream): void {
    const { origin } = this.#deps.metadata.self;
    stream.hasAcked = true;
    for (const [wanted, next] of stream.next) stream.next.set(wanted, Math.max(next, held.upto(wanted) + 1));
    if (stream.next.has(origin)) {
      const idleSinceMs = this.#deps.clock.monotonicMs();
      this.#subscribers.set(caller.node, { region: caller.region, acked: held.upto(origin), idleSinceMs });
    }
  }

  #countStreams(): void {
    const direction = "publishing";
    this.#deps.telemetry.set("meridian_replication_streams", { direction }, this.#streams.size);
  }
}
