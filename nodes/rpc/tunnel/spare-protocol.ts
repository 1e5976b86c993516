/**
 * Spare connections let a node connect to one that only dials out. That node opens them to the peer listener, where
 * mutual TLS proves whose they are. The accepting node sends single bytes, which are echoed: `PING` while it keeps the
 * spare, and `TAKE` when it needs a connection. From then on the spare leads to the other node's peer listener, and
 * carries a TLS handshake like any new connection.
 */
import { on } from "node:events";
import type { Duplex } from "node:stream";

/** A link starts with three connections. Each spare that is taken is replaced at once. */
export const SPARES_PER_PEER = 4;
/** Keeps the state of a NAT or proxy alive, and finds dead spares. */
export const PING_PERIOD_MS = 5_000;
const SILENCE_MS_MAX = 3 * PING_PERIOD_MS;

export const PING = "p";
export const TAKE = "t";

/** Returns true when `TAKE` arrives, with the socket paused; false when the socket fails, closes or falls silent. */
export async function waitForTake(socket: Duplex, onPing?: () => void): Promise<boolean> {
  const silence = setTimeout(() => socket.destroy(), SILENCE_MS_MAX).unref();
  socket.on("error", () => socket.destroy());
  try {
    for await (const [bytes] of on(socket, "data", { close: ["close"] })) {
      if (String(bytes).includes(TAKE)) {
        socket.pause();
        return true;
      }
      silence.refresh();
      onPing?.();
    }
  } catch {
    // The socket has failed.
  } finally {
    clearTimeout(silence);
  }
  return false;
}
