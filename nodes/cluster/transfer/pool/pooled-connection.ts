import { backoffMs } from "../../../../shared/backoff.ts";
import { POOL_IDLE_MS } from "../../../../shared/limits.ts";

/** A suspension outlasts the idle timeout of a connection, so that the next request opens a new one. */
const SUSPENSION = { firstMs: POOL_IDLE_MS + 1_000, maxMs: 60_000 };
/** How long an idle connection's rate stays valid. Matches TCP's idle restart of slow start (RFC 5681, 4.1). */
const RATE_TTL_MS = 1_000;

/** One request in flight on a connection, for a range or a whole stream. */
export type Load = { pendingBytes: number; readonly isBackground: boolean };

/** What a pool knows of one of its connections. The transport opens it at its first use, and closes it when idle. */
export class PooledConnection {
  readonly number: number;
  /** The send time of the latest request that has received bytes. */
  answeredSentAtMs = Number.NEGATIVE_INFINITY;
  readonly #loads = new Set<Load>();
  /** An exponentially decaying sum of received bytes, as of `#lastReceivedAtMs`. Decays only while in use. */
  #recentBytes = 0;
  #lastReceivedAtMs = 0;
  #failures = 0;
  #suspendedUntilMs = Number.NEGATIVE_INFINITY;

  constructor(number: number) {
    this.number = number;
  }

  get isIdle(): boolean {
    return this.#loads.size === 0;
  }

  /** Whether a request needs no handshake of its own. The first connection is never closed. */
  isOpen(nowMs: number, idleMs: number): boolean {
    return this.number === 0 || !this.isIdle || (this.#failures === 0 && nowMs - this.answeredSentAtMs < idleMs);
  }

  /** Bytes that a new request would share the connection with. The sender prefers clients to background copies. */
  pendingBytes(isBackground: boolean): number {
    let bytes = 0;
    for (const load of this.#loads) if (isBackground || !load.isBackground) bytes += load.pendingBytes;
    return bytes;
  }

  /** Estimates the bytes received during the last `periodMs` in which the connection was in use. */
  recentBytes(nowMs: number, periodMs: number): number {
    if (this.isIdle) return nowMs - this.#lastReceivedAtMs < RATE_TTL_MS ? this.#recentBytes : 0;
    return this.#recentBytes * Math.exp(-this.silentMs(nowMs) / periodMs);
  }

  silentMs(nowMs: number): number {
    return this.isIdle ? 0 : nowMs - this.#lastReceivedAtMs;
  }

  isSuspended(nowMs: number): boolean {
    return nowMs < this.#suspendedUntilMs;
  }

  add(load: Load, nowMs: number): void {
    if (this.isIdle) {
      if (nowMs - this.#lastReceivedAtMs >= RATE_TTL_MS) this.#recentBytes = 0;
      this.#lastReceivedAtMs = nowMs;
    }
    this.#loads.add(load);
  }

  remove(load: Load): void {
    this.#loads.delete(load);
  }

  onReceived(bytes: number, nowMs: number, periodMs: number): void {
    this.#recentBytes = this.recentBytes(nowMs, periodMs) + bytes;
    this.#lastReceivedAtMs = nowMs;
    this.#failures = 0;
  }

  /** Takes the connection out of use after a refusal, error or stall, with exponential backoff. */
  suspend(nowMs: number): void {
    if (this.isSuspended(nowMs)) return;
    this.#failures += 1;
    this.#suspendedUntilMs = nowMs + backoffMs(SUSPENSION, this.#failures);
  }
}
