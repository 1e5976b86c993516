/**
 * Sends the cached responses of one event-loop iteration together, after all of its requests have been read. With many
 * connections that takes much less CPU time than alternating between requests and writes (`test/bench/README.md`),
 * because a write evicts the pipeline's code and data from the core's caches.
 *
 * A TLS socket reports a write an iteration later, even if the kernel took it at once. Only then can a stalled client
 * be detected.
 */
import type { Socket } from "node:net";
import type { Exchange } from "./exchange.ts";

type Body = Uint8Array | undefined;

type WriteBatchDeps = {
  /** Writes the body, and ends the response. */
  readonly end: (exchange: Exchange, body: Body) => void;
  /** Called once per response, when the socket's `writableLength` reflects what is still unsent. */
  readonly onWritten: (exchange: Exchange) => void;
};

export class WriteBatch {
  readonly #deps: WriteBatchDeps;
  readonly #queued: { readonly exchange: Exchange; readonly body: Body }[] = [];
  readonly #written: Exchange[] = [];
  readonly #watched = new WeakSet<Socket>();
  #isScheduled = false;

  constructor(deps: WriteBatchDeps) {
    this.#deps = deps;
  }

  /** Queues the body of a response whose headers are already set. */
  add(exchange: Exchange, body: Body): void {
    this.#flushOnHalfClose(exchange.request.socket);
    this.#queued.push({ exchange, body });
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    // The first response of an iteration is not delayed, because it may be the only one.
    this.write();
    setImmediate(() => {
      this.#isScheduled = false;
      this.write();
      if (this.#written.length > 0) setImmediate(() => this.#notifyWritten());
    });
  }

  /** Writes all queued responses and calls `onWritten` now, even if a TLS socket still counts them as buffered. */
  flush(): void {
    this.write();
    this.#notifyWritten();
  }

  /** Node ends a socket as soon as its client half-closes, so the response must be written before Node handles `end`. */
  #flushOnHalfClose(socket: Socket): void {
    if (this.#watched.has(socket)) return;
    this.#watched.add(socket);
    socket.prependListener("end", () => this.write());
  }

  /** Writes all queued responses now. */
  write(): void {
    for (const { exchange, body } of this.#queued.splice(0)) {
      this.#deps.end(exchange, body);
      if (exchange.request.socket.writableLength === 0) this.#deps.onWritten(exchange);
      else this.#written.push(exchange);
    }
  }

  #notifyWritten(): void {
    for (const exchange of this.#written.splice(0)) this.#deps.onWritten(exchange);
  }
}
