/** A worker thread that does the handshakes and the encryption of clients' connections. See `tls-threads.ts`. */
import type { Socket } from "node:net";
import { createServer, type Server, type TLSSocket } from "node:tls";
import { type MessagePort, parentPort, workerData } from "node:worker_threads";
import { unawaited } from "../../../shared/unawaited.ts";
import { BlockCache } from "../bulk/block-cache.ts";
import { BulkScheduler } from "../bulk/bulk-scheduler.ts";
import { FileCopier } from "../bulk/file-copier.ts";
import { collectWhenIdle } from "../limits/idle-collection.ts";
import { ServerCredentials } from "./credentials.ts";
import { type Command, Outbox, type ThreadEvent, type ThreadSettings } from "./messages.ts";
import { ThreadConnection } from "./thread-connection.ts";

class TlsThread {
  readonly #outbox: Outbox<ThreadEvent>;
  readonly #server: Server;
  readonly #credentials: ServerCredentials;
  readonly #scheduler = new BulkScheduler((direction, seconds) =>
    this.#outbox.add({ kind: "waited", direction, seconds }),
  );
  readonly #copier: FileCopier;
  readonly #accepted = new Map<number, Socket>();
  readonly #secured = new Map<number, ThreadConnection>();
  /** A TLS socket does not expose the TCP socket that it wraps, but has the same addresses. */
  readonly #idsByAddresses = new Map<string, number>();

  constructor(port: MessagePort, { handshakeTimeout, threads, blocks }: ThreadSettings) {
    this.#outbox = new Outbox(port);
    this.#copier = new FileCopier(this.#scheduler.files, blocks && new BlockCache(blocks), threads);
    collectWhenIdle(() => this.#copier.dropSpareBuffers());
    const options = { handshakeTimeout, ALPNProtocols: ["http/1.1"] };
    this.#server = createServer(options, (socket) => this.#onSecure(socket));
    this.#credentials = new ServerCredentials(this.#server, handshakeTimeout);
    this.#server.on("tlsClientError", ({ code }: NodeJS.ErrnoException, socket) => {
      this.#outbox.add({ kind: "handshake-failed", remote: socket.remoteAddress, code });
      socket.destroy();
    });
    this.#outbox.add({ kind: "ready" });
  }

  handle(command: Command): void {
    if (command.kind === "credentials") this.#credentials.apply(command.credentials);
    else if (command.kind === "accept") this.#accept(command.id, command.socket);
    else if (command.kind === "destroy") (this.#secured.get(command.id) ?? this.#accepted.get(command.id))?.destroy();
    else this.#secured.get(command.id)?.handle(command);
  }

  #accept(id: number, socket: Socket): void {
    const addresses = addressesOf(socket);
    this.#accepted.set(id, socket);
    if (addresses !== undefined) this.#idsByAddresses.set(addresses, id);
    socket.once("close", () => unawaited(this.#onClosed(id, addresses)));
    this.#scheduler.onConnection();
    this.#server.emit("connection", socket);
    // Reported after the next iteration, in which the ClientHello is answered.
    setImmediate(() => setImmediate(() => this.#outbox.add({ kind: "accepted" })));
  }

  /** `closed` is a connection's last event, after which the main thread may close the file of its copy. */
  async #onClosed(id: number, addresses: string | undefined): Promise<void> {
    if (addresses !== undefined && this.#idsByAddresses.get(addresses) === id) this.#idsByAddresses.delete(addresses);
    const connection = this.#secured.get(id);
    this.#accepted.delete(id);
    this.#secured.delete(id);
    await connection?.abortCopy();
    this.#outbox.add({ kind: "closed", id });
  }

  #onSecure(socket: TLSSocket): void {
    const id = this.#idsByAddresses.get(addressesOf(socket) ?? "");
    if (id === undefined) return void socket.destroy();
    this.#secured.set(id, new ThreadConnection({ id, socket, outbox: this.#outbox, copier: this.#copier }));
    this.#outbox.add({ kind: "secure", id });
  }
}

/** Returns `undefined` for a connection that was reset. */
function addressesOf({ remoteAddress, remotePort, localAddress, localPort }: Socket): string | undefined {
  return remoteAddress === undefined ? undefined : `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;
}

if (parentPort !== null) {
  // oxlint-disable-next-line typescript/no-unsafe-argument -- `tls-threads.ts` passes `ThreadSettings`
  const thread = new TlsThread(parentPort, workerData);
  parentPort.on("message", (commands: readonly Command[]) => {
    for (const command of commands) thread.handle(command);
  });
}
