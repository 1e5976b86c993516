/**
 * The client's side of the calls that pull blobs: gRPC on the wire, but carried by Node's own HTTP/2 instead of
 * grpc-js.
 *
 * grpc-js joins the pieces of each message in new memory, and stops the stream after each message until the next is
 * requested. Measured on one stream over loopback against a grpc-js server, it reaches 350 MiB/s and takes 1.0 s of
 * processor time for each GiB; the code here reaches 1,000 MiB/s and takes 0.55 s. The wire format stays the same (gRPC
 * over HTTP2, PROTOCOL-HTTP2.md), so either side can be replaced alone. The alternative, plain HTTP beside gRPC, needs
 * a second listener with its own handshake, limits and shutdown.
 */
import { type ClientHttp2Stream, constants, type IncomingHttpHeaders } from "node:http2";
import { Metadata, status } from "@grpc/grpc-js";
import { freeMemory } from "../../../shared/free-memory.ts";
import { RPC_MESSAGE_BYTES_MAX } from "../../../shared/limits.ts";
import { MalformedMessageError } from "../../codec/fields.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { MessageAssembler, messagePrefix } from "../blob-stream/message-assembler.ts";
import { isStatus } from "../call/status.ts";
import { type PeerConnection, readyUnlessAborted } from "./connection.ts";
import type { Http2Transport } from "./http2-transport.ts";
import { CallOutcomes } from "./outcomes.ts";

/** When this many complete messages wait to be read, the stream is paused and its window fills. */
const QUEUED_MAX = 2;

export type Http2CallsDeps = {
  readonly connection: PeerConnection<Http2Transport>;
  /** Returns the gRPC headers for each call. */
  readonly metadata: () => Metadata;
  readonly telemetry: Telemetry;
};

type Http2Request = {
  readonly path: string;
  readonly message: Buffer;
  /** Maximum length of a message in the response; a longer one is malformed. */
  readonly bytesMax: number;
  /** Called with the bytes of the response as they arrive. */
  readonly onProgress?: ((bytes: number) => void) | undefined;
};

export class Http2Calls {
  readonly #deps: Http2CallsDeps;
  readonly #outcomes: CallOutcomes;
  readonly #running = new Set<ClientHttp2Stream>();

  constructor(deps: Http2CallsDeps) {
    this.#deps = deps;
    this.#outcomes = new CallOutcomes(deps.connection.address, deps.telemetry);
  }

  get isOpen(): boolean {
    return this.#deps.connection.isOpen;
  }

  /** Opens the connection before it is needed. If that fails, the first call reports it. */
  preconnect(): void {
    this.#deps.connection.ready().catch(() => undefined);
  }

  /** An error that `decode` throws counts as the peer's failure. */
  async unary<Result>(
    path: string,
    message: Buffer,
    decode: (response: Buffer) => Result,
    signal: AbortSignal,
  ): Promise<Result> {
    return await this.#outcomes.trackUnary(path, signal, async () => {
      for await (const response of this.#call({ path, message, bytesMax: RPC_MESSAGE_BYTES_MAX }, signal)) {
        return decode(response);
      }
      throw new MalformedMessageError("an answer without a message");
    });
  }

  /**
   * A server-streaming call. Each response, and what `decode` returns for it, is valid until the next is requested. The
   * call starts when iteration starts, and leaving the iteration cancels it.
   */
  stream<Result>(
    request: Http2Request,
    decode: (message: Buffer) => Result,
    signal: AbortSignal,
  ): AsyncIterable<Result> {
    return this.#outcomes.trackStream(request.path, signal, this.#decodeResponses(request, decode, signal));
  }

  /** Ends all running calls, as if the connection had broken. */
  close(): void {
    this.#deps.connection.close();
    for (const stream of this.#running) stream.close(constants.NGHTTP2_CANCEL);
  }

  async *#decodeResponses<Result>(
    request: Http2Request,
    decode: (message: Buffer) => Result,
    signal: AbortSignal,
  ): AsyncGenerator<Result, void> {
    for await (const message of this.#call(request, signal)) {
      signal.throwIfAborted();
      yield decode(message);
    }
  }

  async *#call(
    { path, message, bytesMax, onProgress }: Http2Request,
    signal: AbortSignal,
  ): AsyncGenerator<Buffer, void> {
    const { session } = await readyUnlessAborted(this.#deps.connection, signal);
    const stream = session.request({
      ...this.#deps.metadata().toHttp2Headers(),
      [constants.HTTP2_HEADER_METHOD]: constants.HTTP2_METHOD_POST,
      [constants.HTTP2_HEADER_PATH]: path,
      [constants.HTTP2_HEADER_CONTENT_TYPE]: "application/grpc",
      [constants.HTTP2_HEADER_TE]: "trailers",
    });
    stream.end(Buffer.concat([messagePrefix(message.length), message]));
    this.#running.add(stream);
    stream.once("close", () => this.#running.delete(stream));
    const cancel = (): void => stream.close(constants.NGHTTP2_CANCEL);
    signal.addEventListener("abort", cancel, { once: true });
    if (signal.aborted) cancel();
    const reader = new ResponseReader(stream, bytesMax, (memory) => this.#free(memory, stream));
    if (onProgress !== undefined) stream.on("data", ({ length }: Buffer) => onProgress(length));
    try {
      yield* reader.messages();
    } finally {
      signal.removeEventListener("abort", cancel);
      // A stream that the peer has ended would leak while it has unread data.
      if (stream.closed) stream.destroy();
      else cancel();
    }
  }

  /** Frees a read buffer that `reader` is done with, unless another stream may have unread data in it. */
  #free(memory: ArrayBufferLike, reader: ClientHttp2Stream): void {
    for (const stream of this.#running) if (stream !== reader && stream.readableLength > 0) return;
    freeMemory(memory);
  }
}

class ResponseReader {
  readonly #stream: ClientHttp2Stream;
  readonly #assembler: MessageAssembler;
  #isClosed = false;
  #trailers: IncomingHttpHeaders | undefined;
  #failure: unknown;
  #wake: () => void = () => undefined;

  /**
   * Each `data` chunk is a view into one of Node's socket read buffers. `onConsumed` is called with a buffer once a
   * chunk from a later one arrives: neither this stream nor Node's parser needs it any more.
   */
  constructor(stream: ClientHttp2Stream, bytesMax: number, onConsumed: (memory: ArrayBufferLike) => void) {
    this.#stream = stream;
    this.#assembler = new MessageAssembler(bytesMax);
    let memory: ArrayBufferLike | undefined;
    stream.on("data", (piece: Buffer) => {
      if (memory !== undefined && memory !== piece.buffer) onConsumed(memory);
      memory = piece.buffer;
      this.#onData(piece);
    });
    stream.once("trailers", (trailers) => {
      this.#trailers = trailers;
    });
    // The response to a refused call may consist of headers alone, which then hold the status.
    stream.once("response", (head) => {
      if (head["grpc-status"] !== undefined) this.#trailers = head;
    });
    // Only remembered here; `close` follows and ends the iteration.
    stream.on("error", (cause) => {
      this.#failure ??= cause;
    });
    stream.once("close", () => {
      this.#isClosed = true;
      this.#wake();
    });
  }

  /** @throws the error with which the stream ended, unless it ended with status OK. */
  async *messages(): AsyncGenerator<Buffer, void> {
    while (true) {
      const message = this.#assembler.next();
      if (this.#assembler.queuedCount < QUEUED_MAX) this.#stream.resume();
      if (message !== undefined) yield message;
      else if (this.#isClosed) break;
      else await this.#waitForData();
    }
    if (this.#failure instanceof MalformedMessageError) throw this.#failure;
    const failure = failureIn(this.#trailers, this.#failure);
    if (failure !== undefined) throw failure;
    if (this.#assembler.hasPartialMessage) throw new MalformedMessageError("the stream ends inside a message");
  }

  #onData(piece: Buffer): void {
    try {
      this.#assembler.add(piece);
    } catch (cause) {
      this.#failure = cause;
      this.#stream.close(constants.NGHTTP2_CANCEL);
    }
    if (this.#assembler.queuedCount === 0) return;
    if (this.#assembler.queuedCount >= QUEUED_MAX) this.#stream.pause();
    this.#wake();
  }

  async #waitForData(): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<undefined>();
    this.#wake = () => resolve(undefined);
    await promise;
  }
}

/**
 * Returns why the call failed, or `undefined` when it succeeded. `end` holds the final status that the peer sent.
 * Without it the connection broke, and `cause` may say why.
 */
function failureIn(end: IncomingHttpHeaders | undefined, cause: unknown): Error | undefined {
  if (end === undefined) return grpcError(status.UNAVAILABLE, "the connection broke", new Metadata(), cause);
  const reported = Number(end["grpc-status"]);
  const code = isStatus(reported) ? reported : status.UNKNOWN;
  if (code === status.OK) return undefined;
  return grpcError(code, percentDecode(String(end["grpc-message"] ?? "")), Metadata.fromHttp2Headers(end));
}

/** Creates an error in the shape in which grpc-js reports a status. */
function grpcError(code: status, details: string, metadata: Metadata, cause?: unknown): Error {
  const error = new Error(`${code} ${status[code]}: ${details}`, { cause });
  return Object.assign(error, { code, details, metadata });
}

function percentDecode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
