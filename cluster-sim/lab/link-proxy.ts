/**
 * A line between two nodes: a proxy that one node dials in place of the other. Bytes travel through two
 * {@link LinkDirection}s, which may change while connections are open.
 *
 * Besides the toxics of a direction a line has three faults of its own:
 * - `refuse` (toxiproxy's `down`): open connections are reset, new ones are reset at once;
 * - `silent` (half-open): the far end of open connections is gone and the near end is not told; new ones are accepted
 *   and nothing ever answers. Such connections stay dead after the line is healed, as after a firewall lost its state;
 * - `reset` (`reset_peer`), once: open connections are reset, new ones pass.
 *
 * A cut line still accepts connections, because the dialler's kernel can't be kept from connecting to a listening port.
 * The far end sees nothing until the line is healed, as if the SYN had never been answered.
 */
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";

import { invariant } from "../../shared/invariant.ts";
import { LinkConnection, type LinkDirections } from "./link-connection.ts";

export type LinkMode = "pass" | "refuse" | "silent";

export type LinkEnds = LinkDirections & { readonly target: { readonly host: string; readonly port: number } };

const LOOPBACK = "127.0.0.1";
const CONNECTIONS_MAX = 1_000;

export class LinkProxy {
  readonly #ends: LinkEnds;
  readonly #server: Server;
  readonly #connections = new Set<LinkConnection>();
  #mode: LinkMode = "pass";

  private constructor(ends: LinkEnds, server: Server) {
    this.#ends = ends;
    this.#server = server;
  }

  /** Listens on the loopback address, by default on a free port. */
  static async listen(ends: LinkEnds, port = 0): Promise<LinkProxy> {
    const server = createServer({ allowHalfOpen: true, noDelay: true });
    server.maxConnections = CONNECTIONS_MAX;
    const proxy = new LinkProxy(ends, server);
    server.on("connection", (near) => proxy.#accept(near));
    server.listen(port, LOOPBACK);
    await once(server, "listening");
    return proxy;
  }

  /** `host:port` to dial instead of the target. */
  get address(): string {
    return addressOf(this.#server);
  }

  get mode(): LinkMode {
    return this.#mode;
  }

  /** Connections that have not ended. */
  get connectionCount(): number {
    return this.#connections.size;
  }

  setMode(mode: LinkMode): void {
    this.#mode = mode;
    if (mode === "refuse") this.reset();
    if (mode === "silent") for (const connection of this.#connections) connection.forgetFarEnd();
  }

  /** Resets every open connection, at both ends and at once. */
  reset(): void {
    for (const connection of this.#connections) connection.reset();
  }

  /** Ends every connection and frees the port. */
  async close(): Promise<void> {
    const closed = once(this.#server, "close");
    this.#server.close();
    this.reset();
    await closed;
  }

  #accept(near: Socket): void {
    // A socket's failure reaches the pipe that reads it; without a listener Node would end the process instead.
    near.on("error", () => undefined);
    if (this.#mode === "refuse") {
      near.resetAndDestroy();
      return;
    }
    const dial = (): Socket => connect({ ...this.#ends.target, allowHalfOpen: true, noDelay: true });
    const connection = new LinkConnection(near, dial, this.#ends);
    this.#connections.add(connection);
    near.once("close", () => this.#connections.delete(connection));
    if (this.#mode === "silent") connection.forgetFarEnd();
    else connection.start();
  }
}

/** Returns host:port of a server that listens. */
export function addressOf(server: Server): string {
  const address = server.address();
  invariant(typeof address === "object" && address !== null, "a listening server has a port");
  return `${address.address}:${address.port}`;
}
