/**
 * The certificates of the registry's listener, which each thread applies to its own TLS server.
 *
 * Joining nodes get another certificate, from a second server. An `SNICallback` would be simpler, but with one, Node
 * 26.10 throws an uncaught exception when a client sends a ClientHello without a name and disconnects.
 */
import type { Socket } from "node:net";
import { createServer, type Server } from "node:tls";
import { JOIN_SERVER_NAME } from "../../../shared/cluster/invitation-token.ts";
import { ByteWriter } from "../../../shared/encoding/bytes.ts";
import type { TlsMaterial, TlsOptions } from "../../ports/tls.ts";
import { interceptConnections } from "./intercept-connections.ts";

/** Source: RFC 8446, section 5.1. */
const RECORD = { headerBytes: 5, lengthOffset: 3, handshakeType: 22, bodyBytesMax: 2 ** 14 } as const;

export type Credentials = {
  readonly registry: TlsOptions;
  /** For joining nodes, which send `JOIN_SERVER_NAME` as their SNI. */
  readonly join: TlsMaterial | undefined;
  /** The same on all threads, so that a client can resume its session on any. */
  readonly ticketKeys: Uint8Array;
};

export class ServerCredentials {
  readonly #server: Server;
  readonly #handshakeTimeout: number;
  #joinServer: Server | undefined;

  constructor(server: Server, handshakeTimeoutMs: number) {
    this.#server = server;
    this.#handshakeTimeout = handshakeTimeoutMs;
    interceptConnections(server, (socket, proceed) => this.#route(socket, proceed));
  }

  apply({ registry, join, ticketKeys }: Credentials): void {
    this.#server.setSecureContext({ ...registry, ticketKeys: Buffer.from(ticketKeys) });
    if (join === undefined) return;
    this.#joinServer = createServer({
      ...registry,
      ...join,
      handshakeTimeout: this.#handshakeTimeout,
      ALPNProtocols: ["http/1.1"],
    })
      .on("secureConnection", (socket) => this.#server.emit("secureConnection", socket))
      .on("tlsClientError", (error, socket) => this.#server.emit("tlsClientError", error, socket));
  }

  #route(socket: Socket, proceed: () => void): void {
    const joinServer = this.#joinServer;
    if (joinServer === undefined) return proceed();
    const fail = (error: Error): void => void this.#server.emit("tlsClientError", error, socket);
    const timer = setTimeout(
      () => fail(Object.assign(new Error("no ClientHello"), { code: "ERR_TLS_HANDSHAKE_TIMEOUT" })),
      this.#handshakeTimeout,
    );
    socket.on("error", fail).once("close", () => clearTimeout(timer));
    peekFirstRecord(socket, (clientHello) => {
      clearTimeout(timer);
      socket.off("error", fail);
      if (clientHello.includes(JOIN_SERVER_NAME)) joinServer.emit("connection", socket);
      else proceed();
    });
  }
}

/** Leaves the bytes in the socket. Of anything but a TLS handshake, only the first are awaited. */
function peekFirstRecord(socket: Socket, onRecord: (record: Buffer) => void): void {
  let received = new ByteWriter();
  let wantedBytes: number = RECORD.headerBytes;
  const onReadable = (): void => {
    for (let chunk: unknown = socket.read(); chunk instanceof Uint8Array; chunk = socket.read()) {
      received.append(chunk);
    }
    if (received.length < wantedBytes || socket.destroyed) return;
    const bytes = Buffer.from(received.finish());
    if (bytes[0] === RECORD.handshakeType) {
      wantedBytes = RECORD.headerBytes + Math.min(RECORD.bodyBytesMax, bytes.readUInt16BE(RECORD.lengthOffset));
    }
    if (bytes.length < wantedBytes) {
      received = new ByteWriter().append(bytes);
      return;
    }
    socket.off("readable", onReadable).unshift(bytes);
    onRecord(bytes);
  };
  socket.on("readable", onReadable);
}
