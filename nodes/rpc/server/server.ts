/**
 * The peer listener. Connections have no maximum age, which would interrupt long subscriptions and transfers for
 * nothing; pings find the dead ones.
 *
 * The sockets are accepted here and handed to grpc-js. Its own listener would not give access to them, and its forced
 * shutdown only half-closes them, so that a stop would last until the other side's next ping.
 */
import { once } from "node:events";
import { type AddressInfo, createServer, type Server as Listener } from "node:net";
import type { TLSSocket } from "node:tls";
import { ClientConnections } from "../../../shared/collections/client-connections.ts";
import { formatHostPort, parseHostPort } from "../../../shared/host-port.ts";
import { invariant } from "../../../shared/invariant.ts";
import { PEER_CONNECTIONS_MAX } from "../../../shared/limits.ts";
import type { PeerAddress } from "../../ports/peers.ts";
import type { Grpc } from "../grpc.ts";
import { RENEWAL_ALPN } from "../tls/peer-tls.ts";
import { type Reissue, serveRenewal } from "../tls/renewal-protocol.ts";
import { AcceptedSockets } from "./accepted-sockets.ts";
import type { GrpcServerDeps } from "./grpc-server.ts";

export type PeerServerDeps = Omit<GrpcServerDeps, "proto" | "isAuthenticated" | "onBlobRead"> & {
  /** `host:port`; port 0 selects an ephemeral port. */
  readonly listen: PeerAddress;
  readonly grpc: Grpc;
  /** Handles authenticated connections on which peers forward client requests. */
  readonly serveForwarded?: (socket: TLSSocket) => void;
  /** False once `serveForwarded` would drop the connection. */
  readonly takesForwarded?: () => boolean;
  readonly reissue?: Reissue | undefined;
  /** Connection limit, by default `PEER_CONNECTIONS_MAX`. One IP address may use half, as nodes may share it. */
  readonly connections?: number;
};

export type PeerServer = {
  /** The bound address, with the actual port. */
  readonly address: PeerAddress;
  /** Resolves when the blob reads that peers have in progress have ended. */
  readonly blobsSent: () => Promise<void>;
  /**
   * Takes no new call, ends subscriptions at once and everything else after `graceMs`. Resolves when the port is free.
   */
  readonly stop: (graceMs: number) => Promise<void>;
};

/** @throws when the address cannot be listened on. */
export async function startPeerServer({
  listen,
  grpc,
  connections = PEER_CONNECTIONS_MAX,
  serveForwarded = (socket) => void socket.destroy(),
  takesForwarded,
  reissue,
  ...deps
}: PeerServerDeps): Promise<PeerServer> {
  const limits = { connections, connectionsPerClient: Math.ceil(connections / 2) };
  const callers = new ClientConnections(limits);
  const sockets = new AcceptedSockets(limits);
  const server = grpc.createServer({ ...deps, onBlobRead: (from, reader) => sockets.noteBlobRead(from, reader) });
  const route = (socket: TLSSocket): void => {
    if (socket.alpnProtocol === "http/1.1") serveForwarded(socket);
    else if (socket.alpnProtocol !== RENEWAL_ALPN) server.serve(socket);
    else if (reissue === undefined) socket.destroy();
    else serveRenewal(socket, reissue).catch(() => socket.destroy());
  };
  const tlsListener = grpc.tls?.createListener(route, takesForwarded);
  const listener = createServer({ noDelay: true }, (socket) => {
    if (callers.admit(socket) !== "serve") {
      deps.telemetry.count("meridian_peer_connections_refused_total", {});
      socket.destroy();
      return;
    }
    sockets.add(socket);
    if (tlsListener === undefined) server.serve(socket);
    else tlsListener.emit("connection", socket);
  });
  const address = await startListening(listener, listen);

  const stop = async (graceMs: number): Promise<void> => {
    const closed = once(listener, "close");
    listener.close();
    const timer = setTimeout(() => sockets.destroyAll(), graceMs);
    server.stop(graceMs);
    await closed;
    clearTimeout(timer);
  };
  let stopped: Promise<void> | undefined;
  return {
    address,
    blobsSent: server.blobsSent,
    stop: async (graceMs) => {
      stopped ??= stop(graceMs);
      await stopped;
    },
  };
}

async function startListening(listener: Listener, listen: PeerAddress): Promise<PeerAddress> {
  const wanted = parseHostPort(listen);
  invariant(wanted !== undefined, "a listener's address is a host and a port");
  listener.listen(wanted.port, wanted.host);
  try {
    await once(listener, "listening");
  } catch (cause) {
    throw new Error(`cannot listen on ${listen} for peers`, { cause });
  }
  const bound = listener.address();
  invariant(isAddressInfo(bound), "a listening socket has a port");
  return formatHostPort({ host: wanted.host, port: bound.port });
}

function isAddressInfo(address: AddressInfo | string | null): address is AddressInfo {
  return typeof address === "object" && address !== null;
}
