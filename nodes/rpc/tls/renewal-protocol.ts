/**
 * Certificate renewal on the peer port. The TLS handshake is the whole request: the issuer reissues the certificate that
 * the caller presented, writes it or the reason of a refusal, and closes. So a caller cannot ask for other names, and
 * no request that a node forwards for a client can trigger a renewal.
 */
import { addAbortSignal } from "node:stream";
import { text } from "node:stream/consumers";
import type { TLSSocket } from "node:tls";

import type { NodeCertificate } from "../../../shared/cluster/node-certificate.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { Pki } from "../../ports/pki.ts";
import { peerCertificateOf, RENEWAL_ALPN, type TlsDialer } from "./peer-tls.ts";

export type Reissue = (certificate: NodeCertificate) => Promise<string>;

export async function serveRenewal(socket: TLSSocket, reissue: Reissue): Promise<void> {
  socket.on("error", () => socket.destroy());
  socket.end(await reissue(peerCertificateOf(socket)).catch(messageOf), () => socket.destroy());
}

export function renewalClient(dialer: TlsDialer): Pki["requestRenewal"] {
  return async (issuer, address, signal) => {
    const socket = await dialer.connectTls({ address, node: issuer, protocol: RENEWAL_ALPN }, signal);
    const response = await text(addAbortSignal(signal, socket)).finally(() => signal.throwIfAborted());
    if (response.startsWith("-----BEGIN CERTIFICATE-----")) return response;
    throw new Error(response === "" ? "it closed the connection" : response);
  };
}
