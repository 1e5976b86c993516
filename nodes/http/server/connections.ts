/** What happens to a connection before its first request: limits, and hand-overs between threads and listeners. */
import { once } from "node:events";
import type { Server } from "node:http";
import { createServer, type Server as NetServer, type Socket } from "node:net";
import type { Duplex } from "node:stream";
import { type TLSSocket, Server as TlsServer } from "node:tls";

import { certifiedNode } from "../../../shared/cluster/certified-node.ts";
import { ClientConnections, type ConnectionLimits } from "../../../shared/collections/client-connections.ts";
import type { HostPort } from "../../../shared/host-port.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { BulkScheduler } from "../bulk/bulk-scheduler.ts";
import type { Listener } from "../request/call.ts";
import type { RequestSources } from "../request/request-source.ts";
import { interceptConnections } from "../tls/intercept-connections.ts";
import type { TlsThreads } from "../tls/tls-threads.ts";
import { refuseConnection } from "./malformed-request.ts";

/** Connections that may wait to be accepted. The kernel lowers it to its own limit, on Linux `net.core.somaxconn`. */
export const LISTEN_BACKLOG = 65_535;

type ConnectionsDeps = Pick<Ports, "timers" | "telemetry"> & {
  readonly listener: Listener;
  readonly limits: ConnectionLimits;
  readonly sources: RequestSources;
  readonly scheduler: BulkScheduler;
  readonly threads: TlsThreads | undefined;
};

/** Limits and tracks the connections of a server, including those in their handshakes, which Node does not track. */
export class Connections {
  readonly #server: Server;
  readonly #deps: ConnectionsDeps;
  readonly #clients: ClientConnections;
  readonly #open = new Set<Duplex>();

  constructor(server: Server, deps: ConnectionsDeps) {
    this.#server = server;
    this.#deps = deps;
    this.#clients = new ClientConnections(deps.limits);
    interceptConnections(server, (socket, proceed) => {
      this.#accept(socket);
      // A socket that has moved to a thread is destroyed here.
      if (!socket.destroyed) proceed();
    });
  }

  /** Resolves when the connections that are open now have closed. */
  async waitUntilClosed(): Promise<void> {
    await Promise.allSettled([...this.#open].map(async (socket): Promise<unknown> => await once(socket, "close")));
  }

  disconnectAll(): void {
    this.#server.closeAllConnections();
    for (const socket of this.#open) socket.destroy();
  }

  #accept(socket: Socket): void {
    const { sources, scheduler, threads, timers, telemetry } = this.#deps;
    // Connections from peers are already limited by the peer listener.
    if (sources.isPeer(socket)) return this.#track(socket);
    scheduler.onConnection();
    const isProxy = sources.isProxy(socket.remoteAddress);
    const moved = this.#clients.hasRoomFor(socket, isProxy) ? threads?.handOver(socket, this.#clients.open) : undefined;
    moved?.once("secure", () => this.#server.emit("secureConnection", moved));
    const connection = moved ?? socket;
    this.#track(connection);
    const admission = this.#clients.admit(connection, isProxy);
    if (admission === "serve") {
      this.#updateGauge();
      connection.once("close", this.#updateGauge);
      return;
    }
    telemetry.count("meridian_http_rejected_total", { reason: "connections" });
    // Under TLS, sending a 429 would cost a handshake.
    if (admission === "refuse" && !(this.#server instanceof TlsServer)) refuseConnection(socket, timers);
    else socket.destroy();
  }

  #track(socket: Duplex): void {
    this.#open.add(socket);
    socket.once("close", () => this.#open.delete(socket));
  }

  readonly #updateGauge = (): void => {
    const { listener, telemetry } = this.#deps;
    telemetry.set("meridian_http_connections", { listener }, this.#clients.open);
  };
}

/** Serves HTTP on a connection whose certificate the peer listener has verified. */
export function servePeer(server: Server, sources: RequestSources, socket: TLSSocket): void {
  const node = certifiedNode(socket.getPeerCertificate());
  if (node === undefined || !server.listening) return void socket.destroy();
  sources.addPeer(socket, node);
  server.emit(server instanceof TlsServer ? "secureConnection" : "connection", socket);
}

/** Listens on a second address and passes its connections to `server`, sharing its certificate and resource limits. */
export async function listenOnSecondAddress(
  server: Server,
  { host, port }: HostPort,
  telemetry: Telemetry,
): Promise<NetServer> {
  const options = { allowHalfOpen: !(server instanceof TlsServer), noDelay: true };
  const second = createServer(options, (socket) => void server.emit("connection", socket));
  await once(
    second.listen({ host: host === "localhost" ? "127.0.0.1" : host, port, backlog: LISTEN_BACKLOG }),
    "listening",
  );
  return second.on("error", (cause) => telemetry.log("error", "a listener failed", { listener: "mirror", cause }));
}
