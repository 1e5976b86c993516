import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";

import type { NodeId } from "../../../shared/cluster/identity.ts";
import { PeerError } from "../../../shared/cluster/peer-error.ts";
import type { PeerAddress } from "../../ports/peers.ts";
import type { PeerTls } from "./peer-tls.ts";

/** Starts a TLS handshake, on `socket` or on a new connection. */
export type StartTls = (socket?: Socket) => TLSSocket;

/**
 * Binds the connections of one link to one node. The node behind a seed address is not known beforehand, so the control
 * connection accepts any node of the cluster; its `NodeInfo` and the other connections must then match that
 * certificate.
 */
export class LinkTls {
  readonly #tls: PeerTls;
  readonly #address: PeerAddress;
  #node: NodeId | undefined;

  constructor(tls: PeerTls, address: PeerAddress) {
    this.#tls = tls;
    this.#address = address;
  }

  readonly control: StartTls = (socket) => this.#start(socket, true);
  readonly data: StartTls = (socket) => this.#start(socket, false);

  /** @throws {PeerError} when the peer introduced itself under another name than its certificate has. */
  expectNode(claimed: NodeId): void {
    if (claimed === this.#node) return;
    throw new PeerError("refused", `${this.#address} answers as ${claimed} with the certificate of ${this.#node}`);
  }

  #start(socket: Socket | undefined, isControl: boolean): TLSSocket {
    const accepts = (node: NodeId): boolean => {
      if (isControl || this.#node === undefined) this.#node = node;
      return node === this.#node;
    };
    return this.#tls.connect({ address: this.#address, protocol: "h2", accepts, socket });
  }
}
