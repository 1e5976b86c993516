/**
 * Sends the small responses of one event-loop iteration together, after all of its requests have been read. With many
 * connections that takes much less CPU time than alternating between requests and writes (`test/bench/README.md`).
 *
 * A TLS socket reports a write an iteration later, even if the kernel took it at once. Only then can a stalled client
 * be detected.
 */
import type { Socket } from "node:net";
import type { Exchange } from "./exchange.ts";

export class WriteBatch {
  readonly #onWritten: (exchange: Exchange) => void;
  readonly #queued: { readonly exchange: Exchange; readonly body: Uint8Array | undefined }[] = [];
  readonly #written: Exchange[] = [];
  readonly #watched = new WeakSet<Socket>();
  #isScheduled = false;

  /** `onWritten` is called once per response, when the socket's `writableLength` reflects what is still unsent. */
  constructor(onWritten: (exchange: Exchange) => void) {
    this.#onWritten = onWritten;
  }

  /** Queues the body of a response whose headers are already set. */
  add(exchange: Exchange, body: Uint8Array | undefined): void {
    this.#flushOnHalfClose(exchange.request.socket);
    this.#queued.push({ exchange, body });
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    // The first response of an iteration is not delayed, because it may be the only one.
    this.#write();
    setImmediate(() => {
      this.#isScheduled = false;
      this.#write();
      if (this.#written.length > 0) setImmediate(() => this.#notifyWritten());
    });
  }

  /** Writes all queued responses and calls `onWritten` now, even if a TLS socket still counts them as buffered. */
  flush(): void {
    this.#write();
    this.#notifyWritten();
  }

  /** Node ends a socket as soon as its client half-closes, so the response must be written before Node handles `end`. */
  #flushOnHalfClose(socket: Socket): void {
    if (this.#watched.has(socket)) return;
    this.#watched.add(socket);
    socket.prependListener("end", () => this.#write());
  }

  #write(): void {
    for (const { exchange, body } of this.#queued.splice(0)) {
      exchange.response.end(body);
      if (exchange.request.socket.writableLength === 0) this.#onWritten(exchange);
      else this.#written.push(exchange);
    }
  }

  #notifyWritten(): void {
    for (const exchange of this.#written.splice(0)) this.#onWritten(exchange);
  }
}
