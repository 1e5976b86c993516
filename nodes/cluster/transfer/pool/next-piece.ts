/** Decides which connection takes the next *piece* (range), and how large it is. A *period* is one `pool.latencyMs`. */
import { INITIAL_WINDOW_BYTES } from "../../../protocol/pool-size.ts";
import { type ConnectionPool, PENDING_BYTES_MIN } from "./connection-pool.ts";
import { wouldFinishLast } from "./lagging-pieces.ts";
import type { PooledConnection } from "./pooled-connection.ts";

const KIB = 1024;

export const PIECE_BYTES = { min: 256 * KIB, max: 4096 * KIB };
/**
 * A connection that loses a packet early in TCP's slow start needs ten round trips for `PIECE_BYTES.min`. So when
 * clients wait for little more, the pieces shrink until each connection gets `perConnection`, as in guided
 * self-scheduling.
 */
const LAST_PIECES = { perConnection: 4, bytesMin: 64 * KIB };
/** Bytes are requested this many periods ahead, enough for TCP slow start to double its rate. */
export const PENDING_PERIODS = 2.5;

/** The bytes that all reads of one priority have yet to request. */
type Backlog = { readonly unrequestedBytes: number; readonly isBackground: boolean };

export type NextPiece = { readonly connection: PooledConnection; readonly pieceBytes: number };

/** Of the connections that have room for a piece, returns the one that would deliver it first. */
export function planNextPiece(pool: ConnectionPool, backlog: Backlog, nowMs: number): NextPiece | undefined {
  const connections = pool.usable();
  const bytesMin = pieceBytesMin(backlog, connections.length);
  const candidates = connections.flatMap((connection) => {
    const recentBytes = Math.round(connection.recentBytes(nowMs, pool.latencyMs));
    const pendingBytes = connection.pendingBytes(backlog.isBackground);
    // A connection may turn out slow, and gets more only as it delivers, unless the others have yet to be opened.
    const pendingBytesMin = connection.number === 0 && !pool.isWarm ? PENDING_BYTES_MIN : bytesMin;
    if (pendingBytes >= Math.max(pendingBytesMin, PENDING_PERIODS * recentBytes)) return [];
    const pieceBytes = Math.min(Math.max(recentBytes, bytesMin), PIECE_BYTES.max);
    const bytes = pool.handshakeBytes(connection) + pendingBytes + pieceBytes;
    return [{ connection, pieceBytes, periods: bytes / Math.max(recentBytes, INITIAL_WINDOW_BYTES) }];
  });
  return candidates
    .toSorted((left, right) => right.pieceBytes - left.pieceBytes)
    .toSorted((left, right) => left.periods - right.periods)
    .find(({ connection, pieceBytes }) => !wouldFinishLast(pool, connection, { ...backlog, pieceBytes }, nowMs));
}

function pieceBytesMin({ unrequestedBytes, isBackground }: Backlog, connections: number): number {
  if (isBackground) return PIECE_BYTES.min;
  const shareBytes = Math.round(unrequestedBytes / (LAST_PIECES.perConnection * connections));
  return Math.min(Math.max(shareBytes, LAST_PIECES.bytesMin), PIECE_BYTES.min);
}
