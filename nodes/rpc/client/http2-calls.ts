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
import { type Connection, readyUnlessAborted } from "./connection.ts";
import type { Http2Transport } from "./http2-transport.ts";
import { Outcomes } from "./outcomes.ts";

/** When this many complete messages wait to be read, the stream is paused and its window fills. */
const CACHED_MAX = 2;

export type Http2CallsDeps = {
  readonly connection: Connection<Http2Transport>;
  /** Sent with every call. */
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
  readonly #outcomes: Outcomes;
  readonly #running = new Set<ClientHttp2Stream>();

  constructor(deps: Http2CallsDeps) {
    this.#deps = deps;
    this.#outcomes = new Outcomes(deps.connection.address, deps.telemetry);
  }

  /** Opens the connection before it is needed. If that fails, the first call reports it. */
  warm(): void {
    this.#deps.connection.ready().catch(() => undefined);
  }

  /** An error that `decode` throws counts as the peer's failure. */
  async ask<Answer>(
    path: string,
    message: Buffer,
    read: (response: Buffer) => Answer,
    signal: AbortSignal,
  ): Promise<Answer> {
    return await this.#outcomes.one(path, signal, async () => {
      for await (const response of this.#received({ path, message, bytesMax: RPC_MESSAGE_BYTES_MAX }, signal)) {
        return read(response);
      }
      throw new MalformedMessageError("an answer without a message");
    });
  }

  /**
   * A server-streaming call. Each response, and what `decode` returns for it, is valid until the next is requested. The
   * call starts when iteration starts, and leaving the iteration cancels it.
   */
  stream<Answer>(request: Http2Request, read: (message: Buffer) => Answer, signal: AbortSignal): AsyncIterable<Answer> {
    return this.#outcomes.many(request.path, signal, this.#read(request, read, signal));
  }

  /** Ends all running calls, as if the connection had broken. */
  close(): void {
    this.#deps.connection.close();
    for (const stream of this.#running) stream.close(constants.NGHTTP2_CANCEL);
  }

  async *#read<Answer>(
    request: Http2Request,
    read: (message: Buffer) => Answer,
    signal: AbortSignal,
  ): AsyncGenerator<Answer, void> {
    for await (const message of this.#received(request, signal)) {
      signal.throwIfAborted();
      yield read(message);
    }
  }

  async *#received(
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
    const reception = new MessageReception(stream, bytesMax, (memory) => this.#free(memory, stream));
    if (onProgress !== undefined) stream.on("data", ({ length }: Buffer) => onProgress(length));
    try {
      yield* reception.messages();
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

class MessageReception {
  readonly #stream: ClientHttp2Stream;
  readonly #gathered: MessageAssembler;
  #isOver = false;
  #end: IncomingHttpHeaders | undefined;
  #failure: unknown;
  #wake: () => void = () => undefined;

  /**
   * Each `data` chunk is a view into one of Node's socket read buffers. `onConsumed` is called with a buffer once a
   * chunk from a later one arrives: neither this stream nor Node's parser needs it any more.
   */
  constructor(stream: ClientHttp2Stream, bytesMax: number, onPassed: (memory: ArrayBufferLike) => void) {
    this.#stream = stream;
    this.#gathered = new MessageAssembler(bytesMax);
    let memory: ArrayBufferLike | undefined;
    stream.on("data", (piece: Buffer) => {
      if (memory !== undefined && memory !== piece.buffer) onPassed(memory);
      memory = piece.buffer;
      this.#take(piece);
    });
    stream.once("trailers", (trailers) => {
      this.#end = trailers;
    });
    // The response to a refused call may consist of headers alone, which then hold the status.
    stream.once("response", (head) => {
      if (head["grpc-status"] !== undefined) this.#end = head;
    });
    // Only remembered here; `close` follows and ends the iteration.
    stream.on("error", (cause) => {
      this.#failure ??= cause;
    });
    stream.once("close", () => {
      this.#isOver = true;
      this.#wake();
    });
  }

  /** @throws the error with which the stream ended, unless it ended with status OK. */
  async *messages(): AsyncGenerator<Buffer, void> {
    while (true) {
      const message = this.#gathered.next();
      if (this.#gathered.getCached < CACHED_MAX) this.#stream.resume();
      if (message !== undefined) yield message;
      else if (this.#isOver) break;
      else await this.#news();
    }
    if (this.#failure instanceof MalformedMessageError) throw this.#failure;
    const failure = failureIn(this.#end, this.#failure);
    if (failure !== undefined) throw failure;
    if (this.#gathered.isBroken) throw new MalformedMessageError("the stream ends inside a message");
  }

  #take(piece: Buffer): void {
    try {
      this.#gathered.add(piece);
    } catch (cause) {
      this.#failure = cause;
      this.#stream.close(constants.NGHTTP2_CANCEL);
    }
    if (this.#gathered.getCached === 0) return;
    if (this.#gathered.getCached >= CACHED_MAX) this.#stream.pause();
    this.#wake();
  }

  async #news(): Promise<void> {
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
  if (end === undefined) return told(status.UNAVAILABLE, "the connection broke", new Metadata(), cause);
  const said = Number(end["grpc-status"]);
  const code = isStatus(said) ? said : status.UNKNOWN;
  if (code === status.OK) return undefined;
  return told(code, unescaped(String(end["grpc-message"] ?? "")), Metadata.fromHttp2Headers(end));
}

/** Creates an error in the shape in which grpc-js reports a status. */
function told(code: status, details: string, metadata: Metadata, cause?: unknown): Error {
  const error = new Error(`${code} ${status[code]}: ${details}`, { cause });
  return Object.assign(error, { code, details, metadata });
}

function unescaped(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
