/** Finds slow connections in a download that is split into *pieces* (ranges). A *period* is one `pool.latencyMs`. */
import { RPC_BLOB_CHUNK_BYTES } from "../../../../shared/limits.ts";
import type { ConnectionPool } from "./connection-pool.ts";
import type { PooledConnection } from "./pooled-connection.ts";

/** The timeout, `ms` plus `periods`, outlasts a handshake with a lost packet and a holder's pauses for hashing. */
const STALL_TIMEOUT = { ms: 1_200, periods: 5 };
/** Behind a long queue, a request gets the time of two calls: one is for connecting, or for a retransmission. */
const QUEUED_TIMEOUTS = 2;
/** The rate that is assumed for a link that has not been measured. */
const SLOW_LINK_BYTES_PER_MS = 100;
/** The speedup required to move a request to another connection. Traffic is bursty, so rate estimates are noisy. */
const SPEEDUP_MIN = 3;

/** Reports whether the connection has delivered nothing for so long that it is probably dead, and another is not. */
export function isStalled(pool: ConnectionPool, connection: PooledConnection, nowMs: number): boolean {
  const idleLinkMs = STALL_TIMEOUT.ms + STALL_TIMEOUT.periods * pool.latencyMs;
  const timeoutMs = Math.max(idleLinkMs, QUEUED_TIMEOUTS * pool.timeoutMsMin);
  if (connection.silentMs(nowMs) < timeoutMs) return false;
  const others = pool.usable().filter((other) => other.silentMs(nowMs) < timeoutMs);
  if (others.length === 0) return false;
  // Its bytes may be queued behind those of the others, unless a later request has overtaken them or the link is idle.
  const lastByteAtMs = nowMs - connection.silentMs(nowMs);
  if (others.some(({ answeredSentAtMs }) => answeredSentAtMs > lastByteAtMs + pool.latencyMs)) return true;
  const chunkDurationMs = RPC_BLOB_CHUNK_BYTES / (pool.meter.typicalBytesPerMs ?? SLOW_LINK_BYTES_PER_MS);
  return nowMs - pool.lastReceivedAtMs > 2 * pool.latencyMs + chunkDurationMs;
}

/** Reports whether faster connections would finish the download before `connection` could deliver one more piece. */
export function wouldFinishLast(
  pool: ConnectionPool,
  connection: PooledConnection,
  next: { readonly pieceBytes: number; readonly unrequestedBytes: number; readonly isBackground: boolean },
  nowMs: number,
): boolean {
  const rate = connection.recentBytes(nowMs, pool.latencyMs);
  const faster = pool.usable().filter((other) => other.recentBytes(nowMs, pool.latencyMs) > rate);
  if (rate === 0 || faster.length === 0) return false;
  const fasterRate = faster.reduce((sum, other) => sum + other.recentBytes(nowMs, pool.latencyMs), 0);
  const bytesLeft = faster.reduce((sum, other) => sum + other.pendingBytes(next.isBackground), next.unrequestedBytes);
  return (connection.pendingBytes(next.isBackground) + next.pieceBytes) / rate > 1 + bytesLeft / fasterRate;
}

/** Returns an idle connection that would deliver `bytes` much sooner than `connection` will. */
export function findFasterConnection(
  pool: ConnectionPool,
  connection: PooledConnection,
  bytes: number,
  nowMs: number,
): PooledConnection | undefined {
  const rateOf = (one: PooledConnection): number => one.recentBytes(nowMs, pool.latencyMs);
  const [fastest] = pool
    .usable()
    .filter((other) => other.pendingBytes(false) === 0)
    .toSorted((left, right) => rateOf(right) - rateOf(left));
  if (fastest === undefined) return undefined;
  const periodsLeft = connection.pendingBytes(false) / rateOf(connection);
  return periodsLeft > SPEEDUP_MIN * (1 + bytes / rateOf(fastest)) ? fastest : undefined;
}
