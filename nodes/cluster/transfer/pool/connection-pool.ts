/**
 * The connections over which blobs come from one source: which of them are in use, and how fast they are.
 *
 * One TCP connection cannot fill a long link. Linux's default buffers hold it to 13 MiB/s at a round trip of 200 ms, and
 * packet loss to far less. Both limits are per connection, so a pool lifts them without any tuning of the host.
 */
import { POOL_CONNECTIONS_DEFAULT, POOL_IDLE_MS } from "../../../../shared/limits.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { PooledRead } from "../../../ports/peers.ts";
import { BLOB_FETCH_STALL_MS } from "../../../protocol/blob-fetch.ts";
import { PoolSize } from "../../../protocol/pool-size.ts";
import { type Load, PooledConnection } from "./pooled-connection.ts";
import { MEASURED_BYTES_MIN, ThroughputMeter } from "./throughput-meter.ts";

/** Below this round trip one connection is as fast as many. */
const PARALLEL_RTT_MS_MIN = 5;
/** A *period* is one request's latency. Its minimum covers a source that is slow to answer, such as a bucket. */
const PERIOD_MS_MIN = 100;
const SAMPLE_PERIODS = 2;
/** On a slow link a sample lasts until it has this much, or a single retransmission would decide the pool's size. */
const SAMPLE_BYTES_MIN = 128 * 1024;
/** Below this backlog, queueing on an open connection is faster than opening another. */
export const PENDING_BYTES_MIN = 512 * 1024;
/** The load assumed for a stream of unknown length. */
const OPEN_ENDED_BYTES = PENDING_BYTES_MIN;
const RECEIVING_MS = 4_000;

export type PoolOptions = {
  /** Returns the round-trip time, or 0 for a source that is to get one connection whatever its distance. */
  readonly roundTripMs: () => number;
  /** Returns the time in which the source should answer now, which includes the link's queue. */
  readonly timeoutMsMin?: () => number;
  /** Whether the error is specific to one connection, so that another may succeed. */
  readonly isConnectionError: (cause: unknown) => boolean;
  /** How long the transport keeps an unused connection open. */
  readonly idleMs?: number;
  readonly maxConnections?: number | undefined;
};

/** A transfer that is using the pool. */
export type PoolUser = {
  /** Whether it counts in the rate estimate. False if a bandwidth limit, upload or other transfer throttles it. */
  readonly isMeasured: boolean;
  readonly isBackground: boolean;
  /** The connections that it should get without a trial, if a client waits for it. */
  readonly connectionsWanted: number;
  /** Whether it would benefit from another connection at the given pool throughput. */
  readonly wantsMoreThan: (bytesPerSecond: number) => boolean;
};

export type OpenStream = (via: PooledRead) => AsyncIterable<Uint8Array>;

export type StreamOptions = {
  readonly isBackground: boolean;
  /** Returns the stream's length, if known. Absent if the source may have to wait for the bytes, or for a client. */
  readonly storedBytes?: (() => number) | undefined;
  /** Whether a bandwidth limit applies. */
  readonly isLimited?: boolean;
};

export class ConnectionPool {
  readonly meter = new ThroughputMeter();
  /** When the last byte arrived on any connection, or the pool ceased to be idle. */
  lastReceivedAtMs = 0;
  readonly #clock: Clock;
  readonly #options: PoolOptions;
  readonly #size: PoolSize;
  readonly #first = new PooledConnection(0);
  readonly #connections: readonly PooledConnection[];
  readonly #users = new Set<PoolUser>();
  #sample: { readonly sinceMs: number; readonly bytes: number[]; totalBytes: number } | undefined;
  #roundTripMs: number;
  #receivingUntilMs = Number.NEGATIVE_INFINITY;

  constructor({ clock }: { readonly clock: Clock }, options: PoolOptions) {
    const { maxConnections: length = POOL_CONNECTIONS_DEFAULT } = options;
    this.#clock = clock;
    this.#options = options;
    this.#size = new PoolSize(length);
    this.#connections = Array.from({ length }, (_, at) => (at === 0 ? this.#first : new PooledConnection(at)));
    this.#roundTripMs = options.roundTripMs();
  }

  /** Whether the source may get more than one connection. */
  get isParallel(): boolean {
    return this.#connections.length > 1 && this.#options.roundTripMs() >= PARALLEL_RTT_MS_MIN;
  }

  /** About the time from a request to its first byte. */
  get latencyMs(): number {
    return Math.max(PERIOD_MS_MIN, this.#roundTripMs);
  }

  /** Whether bytes are arriving, so that a silent read may only be waiting behind the others. */
  get isReceiving(): boolean {
    return this.#clock.monotonicMs() < this.#receivingUntilMs;
  }

  /** Whether a connection besides the first can take a request without a handshake. */
  get isWarm(): boolean {
    return this.usable().some((connection) => connection !== this.#first && this.#isOpen(connection));
  }

  /** How long the link needs for the bytes that have been requested; 0 until it has been measured. */
  get queueMs(): number {
    const pendingBytes = this.usable().reduce((sum, connection) => sum + connection.pendingBytes(true), 0);
    return pendingBytes / (this.meter.typicalBytesPerMs ?? Number.POSITIVE_INFINITY);
  }

  get timeoutMsMin(): number {
    return this.#options.timeoutMsMin?.() ?? 0;
  }

  /** The connections that may take a request; at least one. */
  usable(): readonly PooledConnection[] {
    const working = this.#healthyConnections();
    return working.length > 0 ? working : [this.#first];
  }

  /** Returns a connection for a request that cannot wait for spare capacity. */
  leastLoaded(): PooledConnection {
    const loadOf = (connection: PooledConnection): number =>
      connection.pendingBytes(true) + this.handshakeBytes(connection);
    return this.usable().reduce((best, other) => (loadOf(other) < loadOf(best) ? other : best));
  }

  /** Returns the backlog that would delay a request as much as opening the connection does. */
  handshakeBytes(connection: PooledConnection): number {
    return this.#isOpen(connection) ? 0 : PENDING_BYTES_MIN;
  }

  enter(user: PoolUser): Disposable {
    // While the pool is busy, its own queues add to the round trip.
    const knownMs = this.#users.size === 0 ? Number.POSITIVE_INFINITY : this.#roundTripMs;
    this.#roundTripMs = Math.min(knownMs, this.#options.roundTripMs());
    if (this.#users.size === 0) this.lastReceivedAtMs = this.#clock.monotonicMs();
    this.#users.add(user);
    this.#growForClients();
    return { [Symbol.dispose]: () => this.#leave(user) };
  }

  /** Reads one stream that cannot be split. */
  async *stream(open: OpenStream, { isBackground, storedBytes, isLimited }: StreamOptions): AsyncGenerator<Uint8Array> {
    using _ = this.enter({
      get isMeasured() {
        return isLimited !== true && (storedBytes?.() ?? 0) >= MEASURED_BYTES_MIN;
      },
      isBackground,
      connectionsWanted: 1,
      wantsMoreThan: () => this.#users.size > this.#size.current,
    });
    for (let hasBegun = false; ;) {
      const connection = this.leastLoaded();
      const load = { isBackground, pendingBytes: storedBytes?.() ?? OPEN_ENDED_BYTES };
      try {
        for await (const chunk of this.request(connection, load, open)) {
          hasBegun = true;
          if (storedBytes === undefined) load.pendingBytes = OPEN_ENDED_BYTES;
          yield chunk;
        }
        return;
      } catch (cause) {
        // If the source refuses extra connections, fall back to the first.
        if (connection === this.#first || !this.#options.isConnectionError(cause)) throw cause;
        connection.suspend(this.#clock.monotonicMs());
        if (hasBegun) throw cause;
      }
    }
  }

  /** Makes one request, and counts its bytes as they arrive. */
  async *request(connection: PooledConnection, load: Load, open: OpenStream): AsyncGenerator<Uint8Array> {
    // Bytes already reported through `onProgress` for an incomplete chunk. Progress reports are optional.
    let reportedBytes = 0;
    const sentMs = this.#clock.monotonicMs();
    const onProgress = (bytes: number): void => {
      reportedBytes += bytes;
      load.pendingBytes = Math.max(0, load.pendingBytes - bytes);
      connection.answeredSentAtMs = Math.max(connection.answeredSentAtMs, sentMs);
      this.#onReceived(connection, bytes);
    };
    connection.add(load, sentMs);
    try {
      for await (const chunk of open({ connection: connection.number, onProgress })) {
        if (chunk.length > reportedBytes) onProgress(chunk.length - reportedBytes);
        reportedBytes -= chunk.length;
        yield chunk;
      }
    } finally {
      connection.remove(load);
    }
  }

  /** Suspends the connection if `cause` is its fault. Returns whether another is left to try. */
  failOver(connection: PooledConnection, cause: unknown): boolean {
    if (!this.#options.isConnectionError(cause)) return false;
    connection.suspend(this.#clock.monotonicMs());
    return this.#healthyConnections().length > 0;
  }

  #isOpen(connection: PooledConnection): boolean {
    return connection.isOpen(this.#clock.monotonicMs(), this.#options.idleMs ?? POOL_IDLE_MS);
  }

  #healthyConnections(): readonly PooledConnection[] {
    const nowMs = this.#clock.monotonicMs();
    const size = this.#roundTripMs >= PARALLEL_RTT_MS_MIN ? this.#size.current : 1;
    return this.#connections.slice(0, size).filter((connection) => !connection.isSuspended(nowMs));
  }

  #onReceived(connection: PooledConnection, bytes: number): void {
    if (this.#users.size === 0) return;
    const nowMs = this.#clock.monotonicMs();
    this.lastReceivedAtMs = nowMs;
    this.#receivingUntilMs = nowMs + RECEIVING_MS;
    connection.onReceived(bytes, nowMs, this.latencyMs);
    if (this.#isMeasured()) this.meter.add(bytes, nowMs, this.#roundTripMs);
    if (this.#roundTripMs >= PARALLEL_RTT_MS_MIN) this.#addToSample(connection, bytes, nowMs);
  }

  #addToSample({ number }: PooledConnection, bytes: number, nowMs: number): void {
    const sample = this.#sample;
    if (sample !== undefined) {
      sample.bytes[number] = (sample.bytes[number] ?? 0) + bytes;
      sample.totalBytes += bytes;
      const durationMs = nowMs - sample.sinceMs;
      if (durationMs < SAMPLE_PERIODS * this.latencyMs || sample.totalBytes < SAMPLE_BYTES_MIN) return;
      if (this.#users.values().some(({ wantsMoreThan }) => wantsMoreThan((1000 * sample.totalBytes) / durationMs))) {
        const bytesPerMs = sample.bytes.map((received) => received / durationMs);
        this.#size.onSample({ nowMs, roundTripMs: this.#roundTripMs, bytesPerMs });
        this.#growForClients();
      }
    }
    this.#sample = { sinceMs: nowMs, bytes: this.#connections.map(() => 0), totalBytes: 0 };
  }

  #growForClients(): void {
    const clients = [...this.#users].filter(({ isBackground }) => !isBackground);
    const wanted = clients.reduce((sum, { connectionsWanted }) => sum + connectionsWanted, 0);
    this.#size.onClientsWaiting(wanted, this.#roundTripMs);
  }

  #isMeasured(): boolean {
    for (const { isMeasured } of this.#users) if (isMeasured) return true;
    return false;
  }

  #leave(user: PoolUser): void {
    this.#users.delete(user);
    // Reset the size after a stall: cancelled requests still use the link, and would stall every retry on a slow one.
    if (this.#clock.monotonicMs() - this.lastReceivedAtMs >= BLOB_FETCH_STALL_MS) this.#size.reset();
    if (!this.#isMeasured()) this.meter.pause(this.#clock.monotonicMs());
    if (this.#users.size > 0) return;
    this.#sample = undefined;
    this.#size.onIdle();
  }
}
