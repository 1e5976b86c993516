/** The connections that a listener may close to make room for others. */
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { clientOf } from "../../../shared/collections/client-connections.ts";
import type { Ports } from "../../ports/ports.ts";
import type { TlsThreads } from "../tls/tls-threads.ts";
import type { Pipelining } from "./pipelining.ts";

/** A client in the middle of a push or pull sends its next request sooner, and would lose it with the connection. */
const IDLE_MS_MIN = 2_000;
/** Time for the handshake and the first request. */
const UNUSED_MS_MIN = 5_000;

export type IdleConnectionsDeps = Pick<Ports, "clock"> & {
  readonly pipelining: Pick<Pipelining, "idleSinceMs">;
  readonly threads: TlsThreads | undefined;
};

/** `socket` is the stream that the requests come from. */
type Connection = { socket: Duplex; readonly client: string; readonly openedMs: number };

export class IdleConnections {
  readonly #deps: IdleConnectionsDeps;
  /** By their addresses, because a TLS socket does not expose the TCP socket that it wraps. */
  readonly #open = new Map<string, Connection>();
  readonly #upgraded = new WeakSet<Duplex>();

  constructor(deps: IdleConnectionsDeps) {
    this.#deps = deps;
  }

  /** `addresses` are those of the accepted socket, which loses them when it moves to a TLS thread. */
  add(socket: Duplex & Pick<Socket, "remoteAddress">, addresses: string): void {
    const connection = { socket, client: clientOf(socket.remoteAddress), openedMs: this.#deps.clock.monotonicMs() };
    this.#open.set(addresses, connection);
    socket.once("close", () => this.#open.get(addresses) === connection && this.#open.delete(addresses));
  }

  onSecure(socket: Socket): void {
    const connection = this.#open.get(addressesOf(socket));
    if (connection !== undefined) connection.socket = socket;
  }

  /** A tunnel has no requests, but is not idle. */
  onUpgrade(socket: Duplex): void {
    this.#upgraded.add(socket);
  }

  /** Closes the connections of `clients` that are idle after a request. For `all`, also those that never had one. */
  close(clients: ReadonlySet<string> | "all"): void {
    const { clock, pipelining, threads } = this.#deps;
    const nowMs = clock.monotonicMs();
    // While the node is behind, it may be the reason why a connection has had no request.
    const closesUnused = clients === "all" && threads?.inbox.isBacklogged !== true;
    for (const { socket, client, openedMs } of this.#open.values()) {
      if (this.#upgraded.has(socket) || (clients !== "all" && !clients.has(client))) continue;
      const sinceMs = pipelining.idleSinceMs(socket);
      const isUnused = sinceMs === undefined && closesUnused && nowMs - openedMs >= UNUSED_MS_MIN;
      if (isUnused || (sinceMs !== undefined && nowMs - sinceMs >= IDLE_MS_MIN)) socket.destroy();
    }
  }
}

export function addressesOf({ remoteAddress, remotePort, localAddress, localPort }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;
}
