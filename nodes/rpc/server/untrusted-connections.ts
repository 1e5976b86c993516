/**
 * Limits the connections of a peer listener that no member has authenticated. Tunnels let anybody open them, and they
 * come from the addresses of the region's own nodes, so the limit per client would lock those out.
 *
 * The oldest is closed, not the newest refused: a member needs only a round trip or two for its handshake, so idle
 * connections cannot keep it out.
 */
import type { Socket } from "node:net";

const UNTRUSTED_MAX = 256;
/** Their largest share of the listener's connections, where the limit of open files allows few. */
const UNTRUSTED_SHARE_MAX = 1 / 8;

/** Node's own TLS timeout applies until the handshake ends. An evicted node, which may still call, stays counted. */
export class UntrustedConnections {
  readonly #countMax: number;
  readonly #onClosed: () => void;
  /** By remote address and port, which a TLS socket shares with the socket under it. Oldest first. */
  readonly #open = new Map<string, Socket>();

  constructor(listenerConnections: number, onClosed: () => void) {
    this.#countMax = Math.min(UNTRUSTED_MAX, Math.ceil(listenerConnections * UNTRUSTED_SHARE_MAX));
    this.#onClosed = onClosed;
  }

  add(socket: Socket): void {
    const key = keyOf(socket);
    this.#open.set(key, socket);
    socket.once("close", () => {
      if (this.#open.get(key) === socket) this.#open.delete(key);
    });
    const [oldest] = this.#open;
    if (this.#open.size <= this.#countMax || oldest === undefined) return;
    const [oldestKey, oldestSocket] = oldest;
    this.#open.delete(oldestKey);
    oldestSocket.destroy();
    this.#onClosed();
  }

  trust(socket: Socket): void {
    this.#open.delete(keyOf(socket));
  }
}

function keyOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress}:${remotePort}`;
}
