/**
 * The way to a peer for every kind of connection: calls, blobs, probes, forwarded requests, renewals and spares. It
 * leads there directly, through a tunnel, or over a spare connection, and its users cannot tell which.
 */
import { once } from "node:events";
import { connect } from "node:net";
import type { TLSSocket } from "node:tls";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { formatHostPort, hostnameOf, parseHostPort } from "../../../shared/host-port.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { PeerAddress } from "../../ports/peers.ts";
import type { PeerTls, TlsTarget } from "../tls/peer-tls.ts";
import type { Routes } from "../tunnel/routes.ts";
import type { SparePool } from "../tunnel/spare-pool.ts";
import { listenOnce } from "../tunnel/splice.ts";
import type { TunnelClient } from "../tunnel/tunnel-client.ts";
import type { HostResolver } from "./host-resolver.ts";

type IndirectPaths = { readonly routes: Routes; readonly tunnels: TunnelClient; readonly spares: SparePool };

type DialerDeps = {
  readonly resolver: HostResolver;
  readonly tls: PeerTls | undefined;
  /** Without it, all connections are direct. */
  readonly indirect: IndirectPaths | undefined;
};

export class Dialer {
  readonly #deps: DialerDeps;

  constructor(deps: DialerDeps) {
    this.#deps = deps;
  }

  /** Returns every `ip:port` behind a seed, or the seed itself if it is not reached directly. */
  async resolveAll(address: PeerAddress): Promise<readonly PeerAddress[]> {
    const { resolver, indirect } = this.#deps;
    const isDirect = indirect === undefined || indirect.routes.to(address, undefined).kind === "direct";
    return isDirect ? await resolver.resolveAll(address) : [address];
  }

  /**
   * Returns an `ip:port` for one connection to the peer listener at `address`. If that is the URL of a region, `node`
   * selects one of its nodes. `signal` limits the time until that connection is made.
   */
  async resolveOne(address: PeerAddress, node: NodeId | undefined, signal: AbortSignal): Promise<PeerAddress> {
    const { resolver, indirect } = this.#deps;
    const route = indirect?.routes.to(address, node);
    if (indirect === undefined || route === undefined || route.kind === "direct") {
      return await resolver.resolveOne(address);
    }
    const stream =
      route.kind === "tunnel"
        ? await indirect.tunnels.open(route.url, route.node, signal)
        : await indirect.spares.take(route.node, signal);
    return await listenOnce(stream, signal);
  }

  /** Resolves when the certificate has proved that `node` answers. */
  async connectTls({ address, node, protocol }: TlsTarget, signal: AbortSignal): Promise<TLSSocket> {
    const { tls } = this.#deps;
    invariant(tls !== undefined, "only nodes with peers.tls open such connections");
    const target = parseHostPort(await this.resolveOne(address, node, signal));
    if (target === undefined) throw new TypeError(`${address} is not a host and a port`);
    const accepts = (certified: NodeId): boolean => certified === node;
    const socket = tls.connect({ address: authorityOf(address), protocol, accepts, socket: connect(target) });
    try {
      await once(socket, "secureConnect", { signal });
      return socket;
    } catch (cause) {
      socket.destroy();
      signal.throwIfAborted();
      throw cause;
    }
  }
}

/** Returns the `host:port` that names a peer in TLS and HTTP/2, also if `address` is the URL of its region. */
export function authorityOf(address: PeerAddress): PeerAddress {
  const url = parseHostPort(address) === undefined ? URL.parse(address) : null;
  if (url === null) return address;
  const defaultPort = url.protocol === "https:" ? 443 : 80;
  return formatHostPort({ host: hostnameOf(url), port: url.port === "" ? defaultPort : Number(url.port) });
}
