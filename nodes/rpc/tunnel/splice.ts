/** Passes bytes between two connections, without reading them. */
import { once } from "node:events";
import { createServer } from "node:net";
import type { Duplex } from "node:stream";
import { invariant } from "../../../shared/invariant.ts";
import type { PeerAddress } from "../../ports/peers.ts";

/** How long a connection may take to send its last bytes after the other one has closed. */
const LINGER_MS = 5_000;

/** Pipes each connection into the other, until either closes. */
export function splice(left: Duplex, right: Duplex): void {
  forward(left, right);
  forward(right, left);
}

function forward(source: Duplex, target: Duplex): void {
  const closeTarget = (): void => {
    if (target.destroyed) return;
    const linger = setTimeout(() => target.destroy(), LINGER_MS).unref();
    target.once("close", () => clearTimeout(linger));
    // The target is read to its end, because closing a socket with unread bytes discards those that it has yet to send.
    target.unpipe(source).end().resume();
  };
  source.on("error", () => source.destroy());
  if (source.destroyed) closeTarget();
  else source.once("close", closeTarget).pipe(target);
}

/**
 * Returns a loopback address whose first connection is spliced to `stream`. grpc-js takes no open connection, only an
 * address. Another process that got there first would reach no more than the peer's TLS handshake.
 * If `signal` aborts before that connection, `stream` is closed.
 */
export async function listenOnce(stream: Duplex, signal: AbortSignal): Promise<PeerAddress> {
  const listener = createServer({ noDelay: true });
  const discard = (): void => {
    listener.close();
    stream.destroy();
  };
  stream.on("error", () => stream.destroy());
  try {
    await once(listener.listen(0, "127.0.0.1"), "listening");
  } catch (cause) {
    discard();
    throw cause;
  }
  const bound = listener.address();
  invariant(typeof bound === "object" && bound !== null, "a listening socket has a port");

  listener.on("error", discard).once("connection", (local) => {
    signal.removeEventListener("abort", discard);
    listener.close();
    splice(local, stream);
  });
  if (signal.aborted) discard();
  else signal.addEventListener("abort", discard, { once: true });
  return `127.0.0.1:${bound.port}`;
}
