import type { ServerResponse } from "node:http";
import type { Socket } from "node:net";

import { invariant } from "../../../shared/invariant.ts";
import type { Sendfile } from "../../cluster/transfer/sendfile.ts";
import type { Timers } from "../../ports/timers.ts";
import { ClientGoneError } from "../request/request-body.ts";

export type BodyWriterDeps = {
  readonly response: ServerResponse;
  readonly timers: Timers;
  /** Write timeout per chunk. */
  readonly idleMs: number;
  readonly signal: AbortSignal;
};

export class BodyWriter {
  readonly #deps: BodyWriterDeps;
  readonly #length: number;
  #sentBytes = 0;
  #rejectWrite: (cause: ClientGoneError) => void = () => undefined;
  /** After one sendfile failure the rest is written normally: a retry for each chunk would cost more than it saves. */
  #hasSendfileFailed = false;
  readonly #onAbort = (): void => this.#rejectWrite(new ClientGoneError(CLIENT_GONE_MESSAGE));

  constructor(deps: BodyWriterDeps, length: number) {
    this.#deps = deps;
    this.#length = length;
    deps.signal.addEventListener("abort", this.#onAbort, { once: true });
  }

  get sentBytes(): number {
    return this.#sentBytes;
  }

  get isComplete(): boolean {
    return this.#sentBytes === this.#length;
  }

  /** Resolves when the kernel has accepted the bytes: only then may their memory be used again. */
  async send(chunk: Uint8Array): Promise<void> {
    const { response, timers, idleMs, signal } = this.#deps;
    if (chunk.length === 0) return;
    this.#expectRemaining(chunk.length);
    this.#sentBytes += chunk.length;
    if (signal.aborted || response.destroyed) throw new ClientGoneError(CLIENT_GONE_MESSAGE);
    const written = Promise.withResolvers<undefined>();
    this.#rejectWrite = written.reject;
    const timer = timers.after(idleMs, () => written.reject(new ClientGoneError("the client stopped reading")));
    response.write(chunk, (error) => {
      if (error === null || error === undefined) written.resolve(undefined);
      else written.reject(new ClientGoneError(CLIENT_GONE_MESSAGE, { cause: error }));
    });
    try {
      await written.promise;
    } finally {
      timer.cancel();
    }
  }

  readonly sendfile: Sendfile = async (file, span) => {
    const { response, idleMs, signal } = this.#deps;
    invariant(response.headersSent, "the head of a response goes out with its first chunk");
    this.#expectRemaining(span.end - span.start);
    const socket = fileDescriptorOf(response.socket);
    if (socket === undefined || signal.aborted || this.#hasSendfileFailed) return false;
    const onIncomplete = (bytes: number): void => void (this.#sentBytes += bytes);
    const sending = file.sendTo?.(span, { socket, idleMs, signal, onIncomplete });
    if (sending === undefined) return false;
    const isSent = await sending;
    if (isSent === false) throw new ClientGoneError(CLIENT_GONE_MESSAGE);
    if (isSent === true) this.#sentBytes += span.end - span.start;
    else this.#hasSendfileFailed = true;
    return isSent === true;
  };

  #expectRemaining(bytes: number): void {
    invariant(this.#sentBytes + bytes <= this.#length, "a body is no longer than it said");
  }

  close(): void {
    this.#deps.signal.removeEventListener("abort", this.#onAbort);
  }
}

/** Reads a socket's file descriptor from Node's internals. Returns `undefined` if unavailable, or for a TLS socket. */
export function fileDescriptorOf(socket: Socket | null): number | undefined {
  if (socket === null || "encrypted" in socket || !("_handle" in socket)) return undefined;
  const { _handle: handle } = socket;
  if (typeof handle !== "object" || handle === null || !("fd" in handle)) return undefined;
  return typeof handle.fd === "number" && handle.fd >= 0 ? handle.fd : undefined;
}

const CLIENT_GONE_MESSAGE = "the client disconnected while it was reading";
