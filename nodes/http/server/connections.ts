/**
 * What happens to a connection before its first request: limits, and hand-overs between threads and listeners.
 *
 * At a limit, a new connection waits while idle ones are closed. Node cannot leave it in the listen backlog, so it has
 * a descriptor while it waits, and the queue has a limit too.
 */
import { once } from "node:events";
import type { Server } from "node:http";
import { createServer, type Server as NetServer, type Socket } from "node:net";
import type { Duplex } from "node:stream";
import { type TLSSocket, Server as TlsServer } from "node:tls";

import { certifiedNode } from "../../../shared/cluster/certified-node.ts";
import { ClientConnections, type ConnectionLimits, clientOf } from "../../../shared/collections/client-connections.ts";
import type { HostPort } from "../../../shared/host-port.ts";
import type { ClientLimit, LimitRefusals } from "../../cluster/status/limit-refusals.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { BulkScheduler } from "../bulk/bulk-scheduler.ts";
import type { Listener } from "../request/call.ts";
import type { RequestSources } from "../request/request-source.ts";
import { interceptConnections } from "../tls/intercept-connections.ts";
import { addressesOf, IdleConnections, type IdleConnectionsDeps } from "./idle-connections.ts";
import { refuseConnection } from "./malformed-request.ts";

/** Connections that may wait to be accepted. The kernel lowers it to its own limit, on Linux `net.core.somaxconn`. */
export const LISTEN_BACKLOG = 65_535;

/** As long as containerd waits for a TLS handshake. */
const WAIT_MS_MAX = 10_000;
const SWEEP_PERIOD_MS = 250;
/** Connections that may wait, and refused ones that stay open for their answer, as fractions of the limits. */
const SHARES = { waiting: 1 / 4, refused: 1 / 64 } as const;

export type ListenerLimits = ConnectionLimits & {
  /** The limits that are lower than configured, to fit `ulimit -n`. */
  readonly lowered?: readonly (keyof ConnectionLimits)[];
  /** How many connections may wait under `ulimit -n`. */
  readonly waitingMax?: number;
};

type ConnectionsDeps = Pick<Ports, "timers" | "telemetry"> &
  IdleConnectionsDeps & {
    readonly listener: Listener;
    readonly limits: ListenerLimits;
    readonly refusals: Pick<LimitRefusals, "record"> | undefined;
    readonly sources: RequestSources;
    readonly scheduler: BulkScheduler;
  };

type Arrival = { readonly socket: Socket; readonly isProxy: boolean; readonly proceed: () => void };

/** Limits and tracks the connections of a server, including those in their handshakes, which Node does not track. */
export class Connections {
  readonly #server: Server;
  readonly #deps: ConnectionsDeps;
  readonly #served: ClientConnections;
  readonly #waiting: ClientConnections;
  readonly #refused: ClientConnections;
  readonly #idle: IdleConnections;
  readonly #open = new Set<Duplex>();
  /** The waiting connections, oldest first, each with the function that ends its wait. */
  readonly #queue = new Map<Arrival, () => void>();
  #isSweepScheduled = false;

  constructor(server: Server, deps: ConnectionsDeps) {
    this.#server = server;
    this.#deps = deps;
    this.#served = new ClientConnections(deps.limits);
    const { connections, waitingMax = Number.POSITIVE_INFINITY } = deps.limits;
    this.#waiting = new ClientConnections(shareOf(deps.limits, Math.min(SHARES.waiting, waitingMax / connections)));
    this.#refused = new ClientConnections(shareOf(deps.limits, SHARES.refused));
    this.#idle = new IdleConnections(deps);
    interceptConnections(server, (socket, proceed) => this.#accept(socket, proceed));
    server.on("secureConnection", (socket: TLSSocket) => this.#idle.onSecure(socket));
    server.on("upgrade", (_request, socket) => this.#idle.onUpgrade(socket));
  }

  /** Resolves when the connections that are open now have closed. */
  async waitUntilClosed(): Promise<void> {
    await Promise.allSettled([...this.#open].map(async (socket): Promise<unknown> => await once(socket, "close")));
  }

  disconnectAll(): void {
    this.#server.closeAllConnections();
    for (const socket of this.#open) socket.destroy();
  }

  #accept(socket: Socket, proceed: () => void): void {
    const { sources, scheduler, threads } = this.#deps;
    // Connections from peers are already limited by the peer listener.
    if (sources.isPeer(socket)) {
      this.#track(socket);
      return proceed();
    }
    scheduler.onConnection();
    const arrival = { socket, isProxy: sources.isProxy(socket.remoteAddress), proceed };
    const reached = this.#reachedBy(arrival);
    if (reached === undefined) return this.#serve(arrival, threads);
    this.#track(socket);
    this.#wait(arrival, this.#deps.limits.lowered?.includes(reached) === true ? "ulimit -n" : `limits.${reached}`);
    this.#sweep();
  }

  #reachedBy({ socket, isProxy }: Arrival): keyof ConnectionLimits | undefined {
    return this.#served.reachedLimit(socket, isProxy);
  }

  /** Without `threads`, the connection stays on this thread. */
  #serve({ socket, isProxy, proceed }: Arrival, threads?: ConnectionsDeps["threads"]): void {
    const addresses = addressesOf(socket);
    const moved = threads?.handOver(socket, this.#served.open);
    moved?.once("secure", () => this.#server.emit("secureConnection", moved));
    const connection = moved ?? socket;
    this.#track(connection);
    this.#served.admit(connection, isProxy);
    // A proxy must be the one to close: it cannot repeat an upload that it has begun to send on a closing connection.
    if (!isProxy) this.#idle.add(connection, addresses);
    this.#updateGauge();
    connection.once("close", () => {
      this.#updateGauge();
      this.#serveWaiting();
    });
    // A socket that has moved to a thread is destroyed here.
    if (!socket.destroyed) proceed();
  }

  #wait(arrival: Arrival, limit: ClientLimit): void {
    const { socket, isProxy } = arrival;
    const destroy = (): void => void socket.destroy();
    socket.on("error", destroy);
    const leave = this.#waiting.admit(socket, isProxy);
    if (leave === undefined) return this.#refuse(arrival, limit);
    const timer = this.#deps.timers.after(WAIT_MS_MAX, () => this.#refuse(arrival, limit));
    const dequeue = (): void => {
      timer.cancel();
      this.#queue.delete(arrival);
    };
    socket.once("end", destroy).once("close", dequeue);
    this.#queue.set(arrival, () => {
      socket.off("end", destroy).off("close", dequeue);
      dequeue();
      leave();
    });
  }

  /** A socket that has waited has read bytes, so it can no longer move to a TLS thread. */
  #serveWaiting(): void {
    for (const [arrival, endWait] of this.#queue) {
      const reached = this.#reachedBy(arrival);
      if (reached === "connectionsPerClient" || arrival.socket.destroyed) continue;
      if (reached !== undefined) return;
      endWait();
      this.#serve(arrival);
    }
  }

  /** Closes idle connections periodically, for as long as a connection waits. */
  #sweep(): void {
    const { timers } = this.#deps;
    if (this.#isSweepScheduled) return;
    this.#serveWaiting();
    if (this.#queue.size === 0) return;
    this.#isSweepScheduled = true;
    timers.after(SWEEP_PERIOD_MS, () => {
      this.#isSweepScheduled = false;
      this.#sweep();
    });
    const waiting = [...this.#queue.keys()];
    // A client at its own limit must not cost the others their connections.
    const isFull = waiting.some((one) => this.#reachedBy(one) !== "connectionsPerClient");
    this.#idle.close(isFull ? "all" : new Set(waiting.map(({ socket }) => clientOf(socket.remoteAddress))));
  }

  #refuse(arrival: Arrival, limit: ClientLimit): void {
    const { timers, telemetry, refusals } = this.#deps;
    const { socket, isProxy } = arrival;
    this.#queue.get(arrival)?.();
    telemetry.count("meridian_http_rejected_total", { reason: "connections" });
    refusals?.record(limit, socket.remoteAddress);
    // Under TLS, sending a 429 would cost a handshake.
    if (this.#server instanceof TlsServer || this.#refused.admit(socket, isProxy) === undefined) socket.destroy();
    else refuseConnection(socket, timers);
  }

  #track(socket: Duplex): void {
    if (this.#open.has(socket)) return;
    this.#open.add(socket);
    socket.once("close", () => this.#open.delete(socket));
  }

  readonly #updateGauge = (): void => {
    const { listener, telemetry } = this.#deps;
    telemetry.set("meridian_http_connections", { listener }, this.#served.open);
  };
}

function shareOf({ connections, connectionsPerClient }: ConnectionLimits, share: number): ConnectionLimits {
  return { connections: connections * share, connectionsPerClient: connectionsPerClient * share };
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
