/**
 * Accepts tunnels on the registry listener, and connects each to the peer listener of the node that it names. A load
 * balancer picks the node that receives a tunnel, so that may be another one of the region.
 *
 * The upgrade is not authenticated: the mutual TLS inside it is. So a caller gives a member's name, never an address,
 * and the peer listener limits the connections that have not completed their handshake.
 *
 * A node that stops breaks the tunnels that pass through it. They are opened again at once, and transfers resume, but
 * the client of a forwarded upload has to repeat that request.
 */
import { once } from "node:events";
import { type IncomingMessage, STATUS_CODES } from "node:http";
import { connect, type Socket } from "node:net";
import type { Duplex } from "node:stream";
import { createWebSocketStream, WebSocketServer } from "ws";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { formatHostPort, type HostPort, parseHostPort } from "../../../shared/host-port.ts";
import type { PeerAddress } from "../../ports/peers.ts";
import type { Routes } from "./routes.ts";
import { splice } from "./splice.ts";
import { type LookupOptions, TUNNEL_PATH, WEBSOCKET_OPTIONS } from "./websocket.ts";

/** Proxies close idle connections, some after 30 s. A forwarded request can be silent for longer. */
const PING_PERIOD_MS = 10_000;
/** Limit on attempts to connect to one node. Each holds a file descriptor, for seconds if that node's host is down. */
const CONNECTING_MAX = 64;
const CONNECT_TIMEOUT_MS = 3_000;

export type TunnelGatewayDeps = {
  readonly node: NodeId;
  /** Where this process reaches its own peer listener. */
  readonly ownListener: HostPort;
  readonly routes: Pick<Routes, "tunnelTarget">;
  /** The key `routes`: a neighbour's advertised address may only identify it. */
  readonly configuredRoutes: ReadonlyMap<string, PeerAddress>;
  readonly lookup: LookupOptions;
};

export class TunnelGateway {
  readonly #deps: TunnelGatewayDeps;
  readonly #connecting = new Map<PeerAddress, number>();
  readonly #server = new WebSocketServer({
    ...WEBSOCKET_OPTIONS,
    noServer: true,
    clientTracking: false,
    // Nodes send no pings. The replies to a caller that does, and reads nothing, would pile up in memory.
    autoPong: false,
  });

  constructor(deps: TunnelGatewayDeps) {
    this.#deps = deps;
  }

  /** Any other request with an `Upgrade` header, such as for `h2c`, is an ordinary one. */
  accepts({ method, url = "", headers }: IncomingMessage): boolean {
    return method === "GET" && url.startsWith(TUNNEL_PATH) && headers.upgrade?.toLowerCase() === "websocket";
  }

  serve(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    const address = this.#addressOf(request.url?.slice(TUNNEL_PATH.length) ?? "");
    if (address === undefined) return refuse(socket, 404, "no member of this region with peers.tunnel has that name");
    if ((this.#connecting.get(address) ?? 0) >= CONNECTING_MAX) return refuse(socket, 503, "too many connections");

    // The upgrade is confirmed only once the target has accepted, which tells the caller that it is up.
    this.#connect(address).then(
      (target) => this.#upgrade(request, socket, head, target),
      () => refuse(socket, 502, "that member accepts no connection"),
    );
  }

  #addressOf(name: string): PeerAddress | undefined {
    const { node, ownListener, routes, configuredRoutes } = this.#deps;
    if (name === "" || name === node) return formatHostPort(ownListener);
    const advertised = routes.tunnelTarget(name);
    return advertised === undefined ? undefined : (configuredRoutes.get(name) ?? advertised);
  }

  async #connect(address: PeerAddress): Promise<Socket> {
    const count = (change: number): unknown =>
      this.#connecting.set(address, (this.#connecting.get(address) ?? 0) + change);
    const target = parseHostPort(address);
    if (target === undefined) throw new TypeError(`${address} is not a host and a port`);
    const socket = connect({ ...target, noDelay: true, ...this.#deps.lookup });
    socket.on("error", () => socket.destroy());
    count(1);
    try {
      await once(socket, "connect", { signal: AbortSignal.timeout(CONNECT_TIMEOUT_MS) });
      return socket;
    } catch (cause) {
      socket.destroy();
      throw cause;
    } finally {
      count(-1);
    }
  }

  #upgrade(request: IncomingMessage, socket: Duplex, head: Buffer, target: Socket): void {
    if (socket.destroyed) return void target.destroy();
    // The library closes the socket of an invalid request, and does not call back.
    const closeTarget = (): void => void target.destroy();
    socket.once("close", closeTarget);
    this.#server.handleUpgrade(request, socket, head, (webSocket) => {
      const pings = setInterval(() => webSocket.ping(), PING_PERIOD_MS).unref();
      socket.off("close", closeTarget).once("close", () => clearInterval(pings));
      // After a protocol error the library would wait for the caller to close.
      webSocket.once("error", () => socket.destroy());
      splice(createWebSocketStream(webSocket), target);
    });
  }
}

function refuse(socket: Duplex, status: number, reason: string): void {
  const head = [
    `HTTP/1.1 ${status} ${STATUS_CODES[status]}`,
    "Connection: close",
    "Content-Type: text/plain",
    `Content-Length: ${Buffer.byteLength(reason)}`,
  ];
  socket.end(`${head.join("\r\n")}\r\n\r\n${reason}`, () => socket.destroy());
}
