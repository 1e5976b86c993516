/** The certificates of the registry's listener, as plain data that each thread applies to its own TLS server. */
import { createSecureContext, type SecureContext, type Server, type TlsOptions as ServerOptions } from "node:tls";
import { JOIN_SERVER_NAME } from "../../../shared/cluster/invitation-token.ts";
import type { TlsMaterial, TlsOptions } from "../../ports/tls.ts";

export type Credentials = {
  readonly registry: TlsOptions;
  /** For joining nodes, which send `JOIN_SERVER_NAME` as their SNI. */
  readonly join: TlsMaterial | undefined;
  /** The same on all threads, so that a client can resume its session on any. */
  readonly ticketKeys: Uint8Array;
};

export class ServerCredentials {
  #joinContext: SecureContext | undefined;

  /** The `SNICallback` of the server. */
  readonly selectContext: NonNullable<ServerOptions["SNICallback"]> = (name, callback) =>
    callback(null, name === JOIN_SERVER_NAME ? this.#joinContext : undefined);

  apply(server: Server, { registry, join, ticketKeys }: Credentials): void {
    server.setSecureContext({ ...registry, ticketKeys: Buffer.from(ticketKeys) });
    this.#joinContext = join && createSecureContext(join);
  }
}
