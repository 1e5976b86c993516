import { randomBytes } from "node:crypto";
import type { Server, TLSSocket } from "node:tls";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { TlsSource } from "../../ports/tls.ts";
import type { BlockMemory } from "../bulk/block-cache.ts";
import type { BulkScheduler, OnWaited } from "../bulk/bulk-scheduler.ts";
import { type Credentials, ServerCredentials } from "./credentials.ts";
import type { HandshakeFailure } from "./messages.ts";
import { TlsThreads } from "./tls-threads.ts";

const TICKET_KEYS_BYTES = 48;

type ManageTlsDeps = {
  readonly tls: TlsSource;
  readonly joinTls?: TlsSource | undefined;
  readonly handshakeTimeoutMs: number;
  readonly telemetry: Telemetry;
  readonly scheduler: BulkScheduler;
  readonly blocks?: BlockMemory | undefined;
  readonly onWaited: OnWaited;
};

/** Keeps the certificates of an HTTPS server and its threads current, and reports failed handshakes. */
export function manageTls(server: Server, deps: ManageTlsDeps): TlsThreads {
  const { tls, joinTls, handshakeTimeoutMs, telemetry } = deps;
  const serverCredentials = new ServerCredentials(server, handshakeTimeoutMs);
  const onHandshakeFailed = ({ remote, code }: HandshakeFailure): void => {
    telemetry.log("debug", "a TLS handshake with a client failed", { remote, problem: code });
    // A TCP health check ends as a reset.
    if (code !== "ECONNRESET") telemetry.count("meridian_http_rejected_total", { reason: "tls" });
  };
  // Prepended, or the failure would be handled as a malformed request.
  server.prependListener("tlsClientError", ({ code }: NodeJS.ErrnoException, socket: TLSSocket) => {
    onHandshakeFailed({ remote: socket.remoteAddress, code });
    socket.destroy();
  });

  const load = (): Credentials => ({
    registry: tls.current(),
    join: joinTls?.current(),
    ticketKeys: randomBytes(TICKET_KEYS_BYTES),
  });
  let credentials = load();
  serverCredentials.apply(credentials);
  const threads = new TlsThreads({ ...deps, credentials: () => credentials, onHandshakeFailed });
  const reload = (): void => {
    credentials = load();
    serverCredentials.apply(credentials);
    threads.updateCredentials();
  };
  tls.onChange(reload);
  joinTls?.onChange(reload);
  return threads;
}
