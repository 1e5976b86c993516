/**
 * Mutual TLS between nodes: both ends of every handshake. A peer is verified by the node that its certificate names,
 * not by the host that was dialled, because seeds, routes and load balancers give one node many addresses.
 *
 * The peer port carries gRPC (`h2`) and forwarded client requests (`http/1.1`), told apart by ALPN. The registry port
 * would not do for the latter: it may have a public certificate, or a proxy in front that ends TLS.
 */
import { X509Certificate } from "node:crypto";
import { isIP, type Socket } from "node:net";
import {
  connect,
  createSecureContext,
  createServer,
  type SecureContext,
  type SecureContextOptions,
  type Server,
  type TLSSocket,
} from "node:tls";
import { LRUCache } from "lru-cache";

import { certifiedNode } from "../../../shared/cluster/certified-node.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { describeCertificate, type NodeCertificate } from "../../../shared/cluster/node-certificate.ts";
import { parseHostPort } from "../../../shared/host-port.ts";
import type { PeerAddress } from "../../ports/peers.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { TlsOptions, TlsSource } from "../../ports/tls.ts";
import { withTrustAnchors } from "./trust-anchors.ts";

/** ALPN protocol ID for certificate renewal: see `renewal-protocol.ts`. */
export const RENEWAL_ALPN = "meridian-renew/2";
/** ALPN protocol ID for spare connections: see `../tunnel/spare-protocol.ts`. */
export const SPARE_ALPN = "meridian-spare/1";
const REVOKED = "its key was revoked when the node was replaced";
const HANDSHAKE_TIMEOUT_MS = 10_000;
/** Codes of a network failure, or of a TCP health check: they say nothing about certificates. */
const NETWORK_ERROR = /^(?:E[A-Z]+|EAI_\w+|ERR_TLS_HANDSHAKE_TIMEOUT)$/;

export type TlsConnectOptions = {
  readonly address: PeerAddress;
  readonly protocol: "h2" | "http/1.1" | typeof RENEWAL_ALPN | typeof SPARE_ALPN;
  /** Whether to accept the node that the peer's certificate names. */
  readonly accepts: (node: NodeId) => boolean;
  /** A connection that is already open. */
  readonly socket?: Socket | undefined;
};

/** A connection to one node, which the peer's certificate must name. */
export type TlsTarget = Pick<TlsConnectOptions, "address" | "protocol"> & { readonly node: NodeId };

export type TlsDialer = { readonly connectTls: (target: TlsTarget, signal: AbortSignal) => Promise<TLSSocket> };

type Credentials = { readonly options: SecureContextOptions; readonly context: SecureContext };

type Revocations = {
  readonly isRevoked: (certificate: NodeCertificate) => boolean;
  readonly onChange: (listener: () => void) => void;
};

export class PeerTls {
  readonly #telemetry: Telemetry;
  /** Peers retry several times a second, so each failure is logged once a minute. */
  readonly #logged = new LRUCache<string, true>({ max: 1_000, ttl: 60_000 });
  readonly #open = new Map<TLSSocket, NodeCertificate>();
  #credentials: () => Credentials;
  #revocations: Revocations | undefined;

  constructor(source: TlsSource, telemetry: Telemetry) {
    this.#telemetry = telemetry;
    this.#credentials = credentialsOf(source.current());
    source.onChange((material) => {
      this.#credentials = credentialsOf(material);
    });
  }

  /** Refuses revoked certificates in both directions, and closes their open connections. */
  enforce(revocations: Revocations): void {
    this.#revocations = revocations;
    revocations.onChange(() => this.closeConnections((certificate) => revocations.isRevoked(certificate)));
  }

  /** Closes the open connections, in both directions, whose peer presented a certificate that `matches`. */
  closeConnections(matches: (certificate: NodeCertificate) => boolean): void {
    for (const [socket, certificate] of this.#open) if (matches(certificate)) socket.destroy();
  }

  /** The socket emits `secureConnect` when the peer is verified, else `error`. */
  connect({ address, protocol, accepts, socket }: TlsConnectOptions): TLSSocket {
    const target = parseHostPort(address);
    if (target === undefined) throw new TypeError(`${address} is not a host and a port`);
    const secured: TLSSocket = connect({
      ...(socket === undefined ? target : { socket }),
      ...(isIP(target.host) === 0 ? { servername: target.host } : {}),
      secureContext: this.#credentials().context,
      ALPNProtocols: [protocol],
      // Explicit, so that NODE_TLS_REJECT_UNAUTHORIZED cannot switch it off.
      rejectUnauthorized: true,
      checkServerIdentity: (_host, certificate) => {
        if (!this.#admit(secured, describeCertificate(new X509Certificate(certificate.raw)))) return new Error(REVOKED);
        const node = certifiedNode(certificate);
        return node !== undefined && accepts(node)
          ? undefined
          : new Error(`unexpected certificate for ${node ?? "no node"}`);
      },
    });
    const onError = (error: NodeJS.ErrnoException): void => this.#reportFailure(address, error.code ?? error.message);
    secured.once("error", onError).once("secureConnect", () => secured.off("error", onError));
    return secured.setNoDelay();
  }

  /**
   * Returns a listener that calls `onSecure` only for callers with a certificate from the cluster's CA.
   * Unless `takesForwarded`, the handshake for a forwarded request fails. Its sender then knows that it sent nothing,
   * and can wait for this node's restart.
   */
  createListener(onSecure: (socket: TLSSocket) => void, takesForwarded = (): boolean => true): Server {
    let used = this.#credentials();
    const listener = createServer(
      {
        ...used.options,
        requestCert: true,
        rejectUnauthorized: true,
        ALPNCallback: ({ protocols }) =>
          ["h2", ...(takesForwarded() ? ["http/1.1"] : []), RENEWAL_ALPN, SPARE_ALPN].find((one) =>
            protocols.includes(one),
          ),
        handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
      },
      (socket) => {
        // Renewal checks for revocation itself, and tells the caller.
        if (socket.alpnProtocol === RENEWAL_ALPN || this.#admit(socket, peerCertificateOf(socket))) {
          return onSecure(socket);
        }
        this.#reportFailure(socket.remoteAddress, REVOKED);
        socket.destroy();
      },
    );
    listener.on("tlsClientError", (error: NodeJS.ErrnoException, socket) => {
      // A rejected certificate shows as a reset; the socket has the reason, as a string despite its type.
      const reason: unknown = socket.authorizationError;
      this.#reportFailure(socket.remoteAddress, typeof reason === "string" ? reason : (error.code ?? error.message));
      socket.destroy();
    });
    // Runs before Node's own listener, which begins the handshake. A new context also invalidates the session tickets.
    listener.prependListener("connection", () => {
      const current = this.#credentials();
      if (current !== used) listener.setSecureContext(current.options);
      used = current;
    });
    return listener;
  }

  /** Returns false for a revoked certificate. Otherwise tracks the connection, for later revocations. */
  #admit(socket: TLSSocket, certificate: NodeCertificate): boolean {
    if (this.#revocations?.isRevoked(certificate) === true) return false;
    this.#open.set(socket, certificate);
    socket.once("close", () => this.#open.delete(socket));
    return true;
  }

  /** Links retry constantly, so each address and cause is logged only once a minute. */
  #reportFailure(address: string | undefined, problem: string): void {
    if (NETWORK_ERROR.test(problem) || problem.endsWith("NO_APPLICATION_PROTOCOL")) return;
    this.#telemetry.count("meridian_peer_handshake_failures_total", {});
    const key = `${address} ${problem}`;
    if (this.#logged.has(key)) return;
    this.#logged.set(key, true);
    this.#telemetry.log("warn", "a TLS handshake with a peer failed", { address, problem });
  }
}

export function peerCertificateOf(socket: TLSSocket): NodeCertificate {
  return describeCertificate(new X509Certificate(socket.getPeerCertificate().raw));
}

/** Returns a getter that caches the credentials until a CA expires or becomes valid. */
function credentialsOf(material: TlsOptions): () => Credentials {
  const casAt = material.ca === undefined ? undefined : withTrustAnchors(material.ca);
  let last: Credentials | undefined;
  return () => {
    const ca = casAt?.(Date.now());
    if (last === undefined || last.options.ca !== ca) {
      const options: SecureContextOptions = { ...material, ca, minVersion: "TLSv1.3" };
      last = { options, context: createSecureContext(options) };
    }
    return last;
  };
}
