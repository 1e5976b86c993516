import type { ServerResponse } from "node:http";
import type { Socket } from "node:net";

import { InvariantError, invariant } from "../../../shared/invariant.ts";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import type { RequestTrace } from "../../cluster/runtime/request-trace.ts";
import type { CopyResult, CopySource, CopyTarget, Sendable, Sendfile } from "../../ports/sendable.ts";
import type { Timers } from "../../ports/timers.ts";
import type { BulkScheduler } from "../bulk/bulk-scheduler.ts";
import type { FileCopier } from "../bulk/file-copier.ts";
import { SlotCredit } from "../bulk/slot-credit.ts";
import type { Throttle } from "../limits/pull-limits.ts";
import { ClientGoneError } from "../request/request-body.ts";
import { type Body, lengthOf } from "../response/reply.ts";
import { ThreadSocket } from "../tls/thread-socket.ts";

/** For a shorter body, the kernel's `sendfile` costs more than it saves. */
export const SENDFILE_BYTES_MIN = 1024 * 1024;
/** Bodies up to this size, such as large configs, charts and SBOMs, go before all layers. Layers go oldest first. */
const SHORT_BODY_BYTES_MAX = 256 * 1024;

export type BodyWriterDeps = {
  readonly scheduler: BulkScheduler;
  readonly copier: FileCopier;
  /** Absent before authentication. */
  readonly account?: string | undefined;
  /** Called when the body turns out to come from a file, whose descriptor the disk counts. */
  readonly onSendfile?: () => void;
  readonly response: ServerResponse;
  readonly timers: Timers;
  readonly trace: RequestTrace;
  /** Write timeout per chunk. */
  readonly idleMs: number;
  readonly signal: AbortSignal;
};

export class BodyWriter {
  readonly #deps: BodyWriterDeps;
  readonly #length: number;
  readonly #rank: number;
  /** Only for layers: manifests, lists and events are never queued. */
  readonly #credit: SlotCredit | undefined;
  readonly #throttle: Throttle | undefined;
  #sentBytes = 0;
  #rejectWrite: (cause: ClientGoneError) => void = () => undefined;
  /** After one sendfile failure the rest is copied: a retry for each span would cost more than it saves. */
  #hasSendfileFailed = false;
  readonly #onAbort = (): void => this.#rejectWrite(new ClientGoneError(CLIENT_GONE_MESSAGE));

  constructor(deps: BodyWriterDeps, body: Body, throttle?: Throttle) {
    this.#deps = deps;
    this.#throttle = throttle;
    this.#length = lengthOf(body);
    this.#rank = this.#length <= SHORT_BODY_BYTES_MAX ? 0 : performance.now();
    this.#credit =
      body.kind === "stream" ? new SlotCredit(deps.scheduler.streams, this.#rank, deps.account) : undefined;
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
    this.#expectRemaining(chunk.length);
    const throttle = this.#throttle;
    for (let at = 0, turnEnd = 0; at < chunk.length;) {
      if (at === turnEnd) {
        const rest = chunk.length - at;
        turnEnd += throttle?.isLimited() === true ? await this.#awaitLimit(throttle, rest) : rest;
      }
      const admitted = await this.#admit(turnEnd - at);
      await this.#write(chunk.subarray(at, at + admitted));
      at += admitted;
    }
  }

  async #awaitLimit(throttle: Throttle, bytes: number): Promise<number> {
    using _ = this.#deps.trace.enter("limit");
    return await throttle.admit(bytes, this.#deps.signal);
  }

  async #admit(bytes: number): Promise<number> {
    using _ = this.#deps.trace.enter("turn");
    return (await this.#credit?.admit(bytes, this.#deps.signal)) ?? bytes;
  }

  async #write(chunk: Uint8Array): Promise<void> {
    const { response, timers, idleMs, signal } = this.#deps;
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
    invariant(this.#deps.response.headersSent, "the head of a response goes out with its first chunk");
    this.#expectRemaining(span.end - span.start);
    this.#deps.onSendfile?.();
    // The body calls this while its next chunk is awaited, but the time goes to the client.
    using _ = this.#deps.trace.enter(undefined);
    const isSent = (await this.#sendByKernel(file, span)) ?? (await file.sendTo?.(span, { copy: this.#copy }));
    if (isSent === false) throw new ClientGoneError(CLIENT_GONE_MESSAGE);
    return isSent === true;
  };

  async #sendByKernel(file: Sendable, span: ByteSpan): Promise<boolean | undefined> {
    const { response, idleMs, signal } = this.#deps;
    if (this.#length < SENDFILE_BYTES_MIN || signal.aborted || this.#hasSendfileFailed) return undefined;
    const socket = fileDescriptorOf(response.socket);
    if (socket === undefined || this.#throttle?.isLimited() === true) return undefined;
    const sentBytesAtEnd = this.#sentBytes + span.end - span.start;
    const onIncomplete = (bytes: number): void => void (this.#sentBytes += bytes);
    using limited = this.#throttle?.watch();
    const interrupt = limited && { signal: limited.signal, copy: this.#copy };
    const sending = file.sendTo?.(span, { socket, idleMs, signal, onIncomplete, interrupt });
    if (sending === undefined) return undefined;
    const isSent = await sending;
    if (isSent === true) this.#sentBytes = sentBytesAtEnd;
    else this.#hasSendfileFailed = true;
    return isSent;
  }

  /** A limited download is copied in one piece for each turn, so that it has no slot and no buffer while it waits. */
  readonly #copy: CopyTarget["copy"] = async (source, { start, end }) => {
    const throttle = this.#throttle;
    for (let at = start; ;) {
      const isLimited = throttle?.isLimited() === true;
      const wanted = isLimited ? await this.#awaitLimit(throttle, end - at).catch(disconnected) : end - at;
      if (wanted === 0) return { sentBytes: at - start };
      using limited = isLimited ? undefined : throttle?.watch();
      const { sentBytes, failure } = await this.#copyPiece(source, { start: at, end: at + wanted }, limited?.signal);
      at += sentBytes;
      const mayGoOn = failure === undefined && (sentBytes === wanted || limited?.signal.aborted === true);
      if (at === end || !mayGoOn) return { sentBytes: at - start, failure };
    }
  };

  async #copyPiece(source: CopySource, span: ByteSpan, interrupt: AbortSignal | undefined): Promise<CopyResult> {
    const { response, copier, account, idleMs, signal } = this.#deps;
    const { socket } = response.req;
    const request = { ...source, span, account, rank: this.#rank, idleMs };
    const result = await (socket instanceof ThreadSocket
      ? socket.copy(request, interrupt)
      : copier.copy(request, socket, signal, interrupt));
    this.#sentBytes += result.sentBytes;
    this.#deps.trace.add("turn", result.queuedMs ?? 0);
    return result;
  }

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

/** A copy reports a lost client by its result, because callers take an error for a fault of the file. */
function disconnected(cause: unknown): 0 {
  if (cause instanceof InvariantError) throw cause;
  return 0;
}

const CLIENT_GONE_MESSAGE = "the client disconnected while it was reading";
