/** What happens to a connection before its first request: limits, TLS, and the hand-over from the peer listener. */
import { once } from "node:events";
import type { Server } from "node:http";
import { createServer, type Server as NetServer, type Socket } from "node:net";
import { type TLSSocket, Server as TlsServer } from "node:tls";

import { certifiedNode } from "../../../shared/cluster/certified-node.ts";
import { ClientConnections, type ConnectionLimits } from "../../../shared/collections/client-connections.ts";
import type { HostPort } from "../../../shared/host-port.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { TlsSource } from "../../ports/tls.ts";
import type { Listener } from "../request/call.ts";
import type { RequestSources } from "../request/request-source.ts";
import { refuseConnection } from "./malformed-request.ts";

type ConnectionsDeps = Pick<Ports, "timers" | "telemetry"> & {
  readonly listener: Listener;
  readonly limits: ConnectionLimits;
  readonly sources: RequestSources;
};

export function limitConnections(
  server: Server,
  { listener, limits, sources, timers, telemetry }: ConnectionsDeps,
): void {
  const connections = new ClientConnections(limits);
  const updateGauge = (): void => telemetry.set("meridian_http_connections", { listener }, connections.open);
  // Runs before Node's own listener, so that nothing is read from a refused connection.
  server.prependListener("connection", (socket: Socket) => {
    // Connections from peers are already limited by the peer listener.
    if (sources.isPeer(socket)) return;
    const admission = connections.admit(socket, sources.isProxy(socket.remoteAddress));
    if (admission === "serve") {
      updateGauge();
      socket.once("close", updateGauge);
      return;
    }
    telemetry.count("meridian_http_rejected_total", { reason: "connections" });
    // Under TLS, sending a 429 would cost a handshake.
    if (admission === "refuse" && !(server instanceof TlsServer)) refuseConnection(socket, timers);
    else socket.destroy();
  });
}

/** Returns a function that ends all connections of the server. */
export function trackConnections(server: Server): () => void {
  const sockets = new Set<Socket>();
  server.on("connection", (socket: Socket) => {
    sockets.add(socket);
    socket.once("close", () => sockets.delete(socket));
  });
  return () => {
    server.closeAllConnections();
    for (const socket of sockets) socket.destroy();
  };
}

/** Keeps the certificate of an HTTPS server current, and ends connections whose handshake failed. */
export function manageTls(server: Server, source: TlsSource | undefined, telemetry: Telemetry): void {
  if (!(server instanceof TlsServer)) return;
  source?.onChange((material) => server.setSecureContext(material));
  // Prepended, or the failure would be handled as a malformed request.
  server.prependListener("tlsClientError", ({ code }: NodeJS.ErrnoException, socket: TLSSocket) => {
    telemetry.log("debug", "a TLS handshake with a client failed", { remote: socket.remoteAddress, problem: code });
    // A TCP health check ends as a reset.
    if (code !== "ECONNRESET") telemetry.count("meridian_http_rejected_total", { reason: "tls" });
    socket.destroy();
  });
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
  await once(second.listen({ host: host === "localhost" ? "127.0.0.1" : host, port }), "listening");
  return second.on("error", (cause) => telemetry.log("error", "a listener failed", { listener: "mirror", cause }));
}
