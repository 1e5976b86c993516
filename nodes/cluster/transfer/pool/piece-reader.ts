/**
 * Reads stored blobs from one source in ranges (pieces) over a connection pool, and yields the bytes in order.
 *
 * Connections differ widely in speed when packets are lost. So a piece is what its connection delivers in about one
 * round trip, and a connection is sent the next request early enough to stay busy.
 *
 * The sender throttles background pieces, so they are reissued only if their connection is dead, not if it is slow.
 * It cannot throttle bytes already in its socket buffer, so while a client read is pending, the reader also limits
 * background requests to `BACKGROUND_TRICKLE`.
 */
import { InvariantError } from "../../../../shared/invariant.ts";
import type { ByteSpan } from "../../../../shared/oci/byte-range.ts";
import type { PooledRead } from "../../../ports/peers.ts";
import type { Ports } from "../../../ports/ports.ts";
import { CONNECTIONS_MIN } from "../../../protocol/pool-size.ts";
import { Alarm } from "../../runtime/alarm.ts";
import { Tasks } from "../../runtime/tasks.ts";
import type { ConnectionPool } from "./connection-pool.ts";
import { findFasterConnection, isStalled } from "./lagging-pieces.ts";
import { PENDING_PERIODS, PIECE_BYTES, planNextPiece } from "./next-piece.ts";
import { type Piece, PieceWindow } from "./piece-window.ts";
import type { Load, PooledConnection } from "./pooled-connection.ts";

const KIB = 1024;
const MIB = 1024 * KIB;

/** Less than this is copied in one stream, unless a client waits for it. */
export const SPLIT_BYTES_MIN = MIB;
export const FIRST_PIECE_BYTES_MIN = 128 * KIB;
/** A read up to `bytesMax` ends before a trial could grow the pool, so it asks for its connections at once. */
export const SHORT_READ = { bytesMax: 4 * MIB, bytesPerConnection: 128 * KIB };
/** Buffer limits. `partial` caps any one read, and all background reads together, to leave room for clients. */
export const WINDOW_BYTES = { total: 80 * MIB, partial: 56 * MIB, clientPaced: 4 * MIB };
/** The minimum for each read, regardless of the buffer limits, to prevent starvation. */
const GUARANTEED = { windowBytes: MIB, pieceBytes: 128 * KIB };
const BACKGROUND_TRICKLE = { pieceBytes: 40 * KIB, everyMs: 1_000 };
/** The fraction of all bytes that may be requested again for being slow, since those may cross the link twice. */
const REISSUE_FRACTION = 0.04;
const AT_LIMIT_FRACTION = 0.85;
/** A request counts as slow only after this many *periods* (request latencies), for a handshake and slow start. */
const SLOW_AFTER_PERIODS = 6;
/** On a thin link it must also have taken this many times as long as the earlier requests should have. */
const SLOW_AFTER_QUEUES = 1.5;
/** How long a promoted read waits for its in-flight background requests before it reissues them. */
const PROMOTION_GRACE_PERIODS = 2 * PENDING_PERIODS;

export type PieceReadOptions = {
  /** Absent while the size of the blob is unknown: only its first piece is requested then. */
  readonly span?: ByteSpan | undefined;
  readonly isBackground: boolean;
  /**
   * Marks a background read that a client of `repo` is about to ask for. It yields only to bandwidth limits and to the
   * clients of other repositories: throttled in favor of its own, it would cost them another round trip.
   */
  readonly isPrefetch?: boolean | undefined;
  readonly repo?: string | undefined;
  /** Whether a client takes the bytes at its own pace, with no disk in between. */
  readonly isClientPaced?: boolean;
  /** The bandwidth limit that the source applies to all background reads together, if there is one now. */
  readonly limitBytesPerSecond?: () => number | undefined;
  /** While it returns true, the read requests a piece only when it has no other. */
  readonly isSerial?: () => boolean;
  readonly open: (
    span: ByteSpan,
    via: PooledRead & { readonly isBackground: boolean },
    signal: AbortSignal,
  ) => AsyncIterable<Uint8Array>;
};

export type PieceRead = {
  /** Yields the bytes in order; an empty chunk signals progress. Call it once, with `end` if there was no span. */
  readonly chunks: (end?: number) => AsyncGenerator<Uint8Array>;
  /** Gives a background read the priority of a client, and keeps what has arrived. */
  readonly promote: () => void;
  /** Moves the end of a read whose source is still growing. Has no effect once `chunks` has ended. */
  readonly extend: (end: number) => void;
};

type Read = {
  readonly window: PieceWindow;
  readonly open: PieceReadOptions["open"];
  readonly limitBytesPerSecond: PieceReadOptions["limitBytesPerSecond"];
  readonly isSerial: PieceReadOptions["isSerial"];
  readonly requests: Set<PieceRequest>;
  readonly repo: string | undefined;
  hasClient: boolean;
  /** Whether it has the lower priority now. */
  readonly isBackground: boolean;
  readonly isClientPaced: boolean;
  /** Whether bytes have arrived since the last alarm. */
  hasProgress: boolean;
  promotedMs: number;
  /** Requests that are only queued on the link get this much longer. Reissued, they would cross it twice. */
  queueMsAtPromotion: number;
  requestedMs: number;
};

type PieceRequest = Load & {
  readonly read: Read;
  readonly piece: Piece;
  readonly connection: PooledConnection;
  readonly sentMs: number;
  /** How long the link needed for the earlier requests when this one was sent. */
  readonly queueMs: number;
  readonly cancellation: AbortController;
};

/** A shared error object, because its stack trace is never read. */
const NOT_NEEDED = new Error("this request is no longer needed");

export class PieceReader {
  readonly pool: ConnectionPool;
  readonly #clock: Ports["clock"];
  readonly #reads = new Set<Read>();
  readonly #tasks = new Tasks();
  readonly #alarm: Alarm;
  #isAlarmSet = false;
  #reissueBudget = 0;
  /** When a stalled connection was last suspended. */
  #suspendedAtMs = Number.NEGATIVE_INFINITY;

  constructor(deps: Pick<Ports, "clock" | "timers">, pool: ConnectionPool) {
    this.pool = pool;
    this.#clock = deps.clock;
    this.#alarm = new Alarm(deps, () => this.#onAlarm());
  }

  /** Starts a read immediately. It ends with the iteration of its chunks, or when `signal` aborts. */
  read(options: PieceReadOptions, signal: AbortSignal): PieceRead {
    const { span, repo, isPrefetch = false, isClientPaced = false, limitBytesPerSecond, isSerial, open } = options;
    const mustYield = (): boolean => !isPrefetch || this.#mustPrefetchYield(read);
    const { start, end: firstEnd } = span ?? { start: 0, end: this.#firstPieceBytes() };
    const window = new PieceWindow(start, firstEnd);
    const neverMs = Number.NEGATIVE_INFINITY;
    const read: Read = {
      window,
      open,
      limitBytesPerSecond,
      isSerial,
      repo,
      hasClient: !options.isBackground,
      get isBackground() {
        return !this.hasClient && mustYield();
      },
      requests: new Set(),
      isClientPaced,
      hasProgress: false,
      promotedMs: 0,
      queueMsAtPromotion: 0,
      requestedMs: neverMs,
    };
    const usage = this.pool.enter({
      get isMeasured() {
        return window.end - start >= SPLIT_BYTES_MIN && limitOf(read) === undefined && !isClientPaced;
      },
      get isBackground() {
        return read.isBackground;
      },
      get connectionsWanted() {
        const bytes = window.end - start;
        return bytes > SHORT_READ.bytesMax ? 1 : Math.ceil(bytes / SHORT_READ.bytesPerConnection);
      },
      wantsMoreThan: (bytesPerSecond) => {
        const limit = limitOf(read);
        return window.unrequestedBytes > 0 && (limit === undefined || bytesPerSecond < AT_LIMIT_FRACTION * limit);
      },
    });
    const close = (): void => {
      if (!this.#reads.delete(read)) return;
      signal.removeEventListener("abort", close);
      for (const request of read.requests) this.#cancel(request);
      usage[Symbol.dispose]();
      this.#dispatch();
    };
    this.#reads.add(read);
    signal.addEventListener("abort", close);
    if (signal.aborted) close();
    else if (span === undefined) this.#keepAlive([read], firstEnd);
    this.#dispatch();
    return {
      chunks: (end = firstEnd) => {
        window.end = end;
        return this.#chunks(window, close, signal);
      },
      extend: (end) => {
        window.end = end;
        this.#dispatch();
      },
      promote: () => {
        read.hasClient = true;
        read.promotedMs = this.#clock.monotonicMs();
        read.queueMsAtPromotion = this.pool.queueMs;
        this.#dispatch();
      },
    };
  }

  #mustPrefetchYield({ repo, limitBytesPerSecond }: Read): boolean {
    if (limitBytesPerSecond?.() !== undefined) return true;
    return this.#reads.values().some((other) => other.hasClient && other.repo !== repo);
  }

  /** Returns what the pool can deliver in the round trip that it takes to learn the size. */
  #firstPieceBytes(): number {
    const nowMs = this.#clock.monotonicMs();
    const spareBytes = this.pool
      .usable()
      .reduce((sum, one) => sum + one.recentBytes(nowMs, this.pool.latencyMs) - one.pendingBytes(false), 0);
    return Math.min(Math.max(Math.round(spareBytes), FIRST_PIECE_BYTES_MIN), SPLIT_BYTES_MIN);
  }

  async *#chunks(window: PieceWindow, close: () => void, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    try {
      this.#dispatch();
      for await (const chunk of window.chunks(signal)) {
        yield chunk;
        this.#dispatch();
      }
    } finally {
      close();
    }
  }

  /** Requests pieces until the connections or the window are full. */
  #dispatch(): void {
    const nowMs = this.#clock.monotonicMs();
    const clients = [...this.#reads].filter(({ isBackground }) => !isBackground);
    const background = [...this.#reads].filter(({ isBackground }) => isBackground);
    this.#fill(clients, nowMs);
    const isClientWaiting = clients.some(({ requests }) => requests.size > 0);
    if (isClientWaiting) {
      const due = background.filter(({ requestedMs }) => nowMs - requestedMs >= BACKGROUND_TRICKLE.everyMs);
      this.#keepAlive(due, BACKGROUND_TRICKLE.pieceBytes);
    } else {
      this.#fill(background, nowMs);
    }

    const needsAlarm = [...this.#reads].some((read) => read.requests.size > 0 && limitOf(read) === undefined);
    if (!needsAlarm) this.#alarm.cancel();
    else if (!this.#isAlarmSet) this.#alarm.setTo(nowMs + this.pool.latencyMs / 2);
    this.#isAlarmSet = needsAlarm;
    if (this.#reads.size === 0) this.#reissueBudget = 0;
  }

  /** Fills the connections with requests for `reads`, which must all have the same priority. */
  #fill(reads: readonly Read[], nowMs: number): void {
    const [first] = reads;
    if (first === undefined) return;
    const { isBackground } = first;
    const parallel = reads.filter(({ isSerial }) => isSerial?.() !== true);
    for (;;) {
      const [read] = parallel
        .filter((one) => one.window.unrequestedBytes > 0 && this.#freeWindowBytes(one) >= PIECE_BYTES.min)
        .toSorted((left, right) => left.window.reservedBytes - right.window.reservedBytes);
      if (read === undefined) break;
      const unrequestedBytes = reads.reduce((sum, { window }) => sum + window.unrequestedBytes, 0);
      const next = planNextPiece(this.pool, { unrequestedBytes, isBackground }, nowMs);
      if (next === undefined) break;
      if (this.#isAtLimit(first)) return this.#keepAlive(reads, PIECE_BYTES.min);
      const piece = read.window.nextPiece(Math.min(next.pieceBytes, this.#freeWindowBytes(read)));
      this.#request(read, piece, next.connection);
    }
    this.#keepAlive(reads, GUARANTEED.pieceBytes);
  }

  /** At the bandwidth limit, more requests add no throughput, and out-of-order pieces are lost on an interruption. */
  #isAtLimit(read: Read): boolean {
    const limit = limitOf(read);
    if (limit === undefined) return false;
    const limitBytes = (limit * this.pool.latencyMs) / 1000;
    const connections = this.pool.usable();
    const pendingBytes = connections.reduce((sum, one) => sum + one.pendingBytes(true), 0);
    // A pool grows only if it is short of the limit, and its new connections need pieces too.
    return pendingBytes >= PENDING_PERIODS * limitBytes * Math.max(1, connections.length / CONNECTIONS_MIN);
  }

  /** Gives each idle read one request, or its transfer would time out. */
  #keepAlive(reads: readonly Read[], pieceBytes: number): void {
    for (const read of reads) {
      if (read.window.reservedBytes > 0 || read.window.unrequestedBytes === 0) continue;
      this.#request(read, read.window.nextPiece(pieceBytes), this.pool.leastLoaded());
    }
  }

  #freeWindowBytes(read: Read): number {
    const ownLimitBytes = read.isClientPaced ? WINDOW_BYTES.clientPaced : WINDOW_BYTES.partial;
    let freeForAll = WINDOW_BYTES.total;
    let freeForRead = ownLimitBytes;
    for (const other of this.#reads) {
      const sharesLimit = other === read || (other.isBackground && read.isBackground);
      freeForAll -= other.window.reservedBytes;
      if (sharesLimit) freeForRead -= other.window.reservedBytes;
    }
    const guaranteedBytes = GUARANTEED.windowBytes - read.window.reservedBytes;
    return Math.max(Math.min(freeForAll, freeForRead), guaranteedBytes);
  }

  #request(read: Read, piece: Piece, connection: PooledConnection): void {
    const sentMs = this.#clock.monotonicMs();
    const { queueMs } = this.pool;
    const load = { pendingBytes: piece.end - piece.offset, isBackground: read.isBackground };
    const request = { ...load, read, piece, connection, sentMs, queueMs, cancellation: new AbortController() };
    read.requestedMs = sentMs;
    read.requests.add(request);
    this.#tasks.begin(async () => await this.#receive(request));
  }

  async #receive(request: PieceRequest): Promise<void> {
    const { read, piece, connection, isBackground } = request;
    const { signal } = request.cancellation;
    const open = (via: PooledRead): AsyncIterable<Uint8Array> => {
      const onProgress = (bytes: number): void => {
        read.hasProgress = true;
        via.onProgress(bytes);
      };
      return read.open({ start: piece.offset, end: piece.end }, { ...via, onProgress, isBackground }, signal);
    };
    try {
      for await (const chunk of this.pool.request(connection, request, open)) {
        if (signal.aborted) return;
        read.window.append(piece, chunk);
        this.#reissueBudget += REISSUE_FRACTION * chunk.length;
        this.#dispatch();
      }
      if (signal.aborted) return;
      read.window.finish(piece, "ended");
    } catch (error) {
      if (error instanceof InvariantError) throw error;
      if (signal.aborted) return;
      if (this.pool.failOver(connection, error)) this.#reissue(request, this.pool.leastLoaded());
      else read.window.finish(piece, { error });
    }
    read.requests.delete(request);
    this.#dispatch();
  }

  #onAlarm(): void {
    const nowMs = this.#clock.monotonicMs();
    // Report partial progress: on a slow, shared link a full chunk can take longer than the stall timeout.
    for (const read of this.#reads) {
      if (read.hasProgress) read.window.noteProgress();
      read.hasProgress = false;
    }
    const unthrottled = [...this.#reads].flatMap((read) => (limitOf(read) === undefined ? [...read.requests] : []));
    for (const request of unthrottled) {
      const connection = this.#betterConnectionFor(request, nowMs);
      if (connection !== undefined) this.#reissue(request, connection);
    }
    this.#isAlarmSet = false;
    this.#dispatch();
  }

  #betterConnectionFor(request: PieceRequest, nowMs: number): PooledConnection | undefined {
    const { read, piece, connection, sentMs } = request;
    const { pool } = this;
    if (piece.offset === piece.end) return undefined;
    if (request.isBackground && !read.isBackground) {
      const isLimited = read.limitBytesPerSecond?.() !== undefined;
      const graceMs = isLimited ? pool.latencyMs : PROMOTION_GRACE_PERIODS * pool.latencyMs + read.queueMsAtPromotion;
      return nowMs - read.promotedMs >= graceMs ? pool.leastLoaded() : undefined;
    }
    // All connections share the link's queue, so a request that waits there would be no faster on another.
    if (nowMs - sentMs < Math.max(SLOW_AFTER_PERIODS * pool.latencyMs, pool.timeoutMsMin)) return undefined;
    // While nothing arrives at all, the link may be congested, and repeated requests add to that. So they back off:
    // the next suspension comes when the silence has lasted twice as long as at the previous one.
    const silenceMs = nowMs - pool.lastReceivedAtMs;
    const silenceAtSuspensionMs = this.#suspendedAtMs - pool.lastReceivedAtMs;
    const isBackoffOver = silenceMs >= 2 * silenceAtSuspensionMs;
    if (isBackoffOver && isStalled(pool, connection, nowMs)) {
      this.#suspendedAtMs = nowMs;
      connection.suspend(nowMs);
      return pool.leastLoaded();
    }
    if (read.isBackground || nowMs - sentMs < SLOW_AFTER_QUEUES * request.queueMs) return undefined;
    const bytes = piece.end - piece.offset;
    const faster = bytes <= this.#reissueBudget ? findFasterConnection(pool, connection, bytes, nowMs) : undefined;
    if (faster !== undefined) this.#reissueBudget -= bytes;
    return faster;
  }

  #reissue(request: PieceRequest, connection: PooledConnection): void {
    const { read, piece } = request;
    this.#cancel(request);
    if (piece.offset < piece.end) this.#request(read, piece, connection);
  }

  #cancel(request: PieceRequest): void {
    request.read.requests.delete(request);
    request.connection.remove(request);
    request.cancellation.abort(NOT_NEEDED);
  }
}

/** Returns the bytes per second that the read may take now. A client's read has no limit. */
function limitOf({ isBackground, limitBytesPerSecond }: Read): number | undefined {
  return isBackground ? limitBytesPerSecond?.() : undefined;
}
