/**
 * The client's side of all calls: gRPC on the wire, but carried by Node's own HTTP/2 instead of grpc-js. Each call ends
 * with an answer or with a `PeerError`, and is counted.
 *
 * grpc-js joins the pieces of each message in new memory, and stops the stream after each message until the next is
 * asked for. Measured on one stream over loopback against a grpc-js server, it reaches 350 MiB/s and takes 1.0 s of
 * processor time for each GiB; the code here reaches 1,000 MiB/s and takes 0.55 s. Greetings through its channels cost an
 * idle node a tenth more. The wire format stays the same (gRPC over HTTP2, PROTOCOL-HTTP2.md), so either side can be
 * replaced alone. The alternative, plain HTTP beside gRPC, needs a second listener with its own greeting, limits and
 * shutdown.
 */
import { type ClientHttp2Stream, constants, type IncomingHttpHeaders, type OutgoingHttpHeaders } from "node:http2";
import { Metadata, status } from "@grpc/grpc-js";
import { PeerError } from "../../../shared/cluster/peer-error.ts";
import { mapped } from "../../../shared/collections/mapped.ts";
import { freeMemory } from "../../../shared/free-memory.ts";
import { RPC_MESSAGE_BYTES_MAX } from "../../../shared/limits.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { MessageAssembler, messagePrefix } from "../blob-stream/message-assembler.ts";
import { MalformedMessageError } from "../codec/fields.ts";
import { send } from "../codec/messages.ts";
import { isStatus } from "../codec/status.ts";
import { type Connection, readyUnlessAborted } from "./connection.ts";
import type { Http2Transport } from "./http2-transport.ts";
import { Outcomes } from "./outcomes.ts";

/** When this many complete messages wait to be read, the stream is paused and its window fills. */
const CACHED_MAX = 2;
/** What a proxy or another server means by its status. Source: gRPC, "HTTP to gRPC Status Code Mapping". */
const STATUS_OF_HTTP: Readonly<Record<number, status>> = {
  400: status.INTERNAL,
  401: status.UNAUTHENTICATED,
  403: status.PERMISSION_DENIED,
  404: status.UNIMPLEMENTED,
};

export type Http2CallsDeps = {
  readonly connection: Connection<Http2Transport>;
  /** Sent with every call. */
  readonly headers: () => OutgoingHttpHeaders;
  readonly telemetry: Telemetry;
};

/** The caller's half of a method of the generated service definitions. */
export type Method<Request, Response> = Asked<Request> & { readonly responseDeserialize: (bytes: Buffer) => Response };

type Asked<Request> = {
  readonly path: string;
  readonly requestSerialize: (message: Request) => Buffer;
  /** Maximum length of a message in the response; a longer one is malformed. */
  readonly bytesMax?: number;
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

  /** One request, one answer. An error that `read` throws counts as the peer's failure. */
  async ask<Request, Response, Answer>(
    method: Method<Request, Response>,
    request: Request,
    read: (response: Response) => Answer,
    signal: AbortSignal,
  ): Promise<Answer> {
    return await this.#outcomes.one(method, signal, async () => {
      let response: Response | undefined;
      // Read to the end: leaving earlier would reset the stream, and servers close a connection after many resets.
      for await (const message of this.#received(method, { request }, signal)) response ??= decoded(method, message);
      if (response === undefined) throw new MalformedMessageError("an answer without a message");
      return read(response);
    });
  }

  /** One request, many answers. Nothing is sent before the first is asked for; leaving the iteration cancels the call. */
  stream<Request, Response, Answer>(
    method: Method<Request, Response>,
    request: Request,
    read: (response: Response) => Answer,
    signal: AbortSignal,
  ): AsyncIterable<Answer> {
    return this.bytes(method, request, (message) => read(decoded(method, message)), signal);
  }

  /** Like `stream`, but each message, and what `read` makes of it, is valid only until the next is asked for. */
  bytes<Request, Answer>(
    method: Asked<Request>,
    request: Request,
    read: (message: Buffer) => Answer,
    signal: AbortSignal,
  ): AsyncIterable<Answer> {
    return this.#outcomes.many(method, signal, mapped(this.#received(method, { request }, signal), read));
  }

  /** Many requests, many answers. `requests` is closed when the call ends; when `requests` fails, so does the call. */
  exchange<Request, Response, Answer>(
    method: Method<Request, Response>,
    requests: AsyncIterable<Request>,
    read: (response: Response) => Answer,
    signal: AbortSignal,
  ): AsyncIterable<Answer> {
    const answers = mapped(this.#received(method, { requests }, signal), (message) => read(decoded(method, message)));
    return this.#outcomes.many(method, signal, answers);
  }

  /** Ends all running calls, as if the connection had broken. */
  close(): void {
    this.#deps.connection.close();
    for (const stream of this.#running) stream.close(constants.NGHTTP2_CANCEL);
  }

  async *#received<Request>(
    { path, requestSerialize, bytesMax = RPC_MESSAGE_BYTES_MAX }: Asked<Request>,
    sent: { readonly request: Request } | { readonly requests: AsyncIterable<Request> },
    signal: AbortSignal,
  ): AsyncGenerator<Buffer, void> {
    const { session } = await readyUnlessAborted(this.#deps.connection, signal);
    const framed = (request: Request): Buffer => {
      const message = requestSerialize(request);
      if (message.length > RPC_MESSAGE_BYTES_MAX) {
        throw told(status.RESOURCE_EXHAUSTED, `Attempted to send more than ${RPC_MESSAGE_BYTES_MAX} bytes`);
      }
      return Buffer.concat([messagePrefix(message.length), message]);
    };
    const body = "request" in sent ? framed(sent.request) : mapped(sent.requests, framed);
    const stream = session.request({
      ...this.#deps.headers(),
      [constants.HTTP2_HEADER_METHOD]: constants.HTTP2_METHOD_POST,
      [constants.HTTP2_HEADER_PATH]: path,
      [constants.HTTP2_HEADER_CONTENT_TYPE]: "application/grpc",
      [constants.HTTP2_HEADER_TE]: "trailers",
    });
    this.#running.add(stream);
    stream.once("close", () => this.#running.delete(stream));
    const reception = new MessageReception(stream, bytesMax, (memory) => this.#free(memory, stream));
    if (Buffer.isBuffer(body)) stream.end(body);
    else reception.sendMeanwhile(body);
    const cancel = (): void => reception.cancel();
    signal.addEventListener("abort", cancel, { once: true });
    if (signal.aborted) cancel();
    try {
      for await (const message of reception.messages()) {
        signal.throwIfAborted();
        yield message;
      }
      signal.throwIfAborted();
    } finally {
      signal.removeEventListener("abort", cancel);
      // A stream that the peer has ended would stay for as long as something of it is unread.
      if (stream.closed) stream.destroy();
      else cancel();
    }
  }

  /** Frees memory that `reader` is done with, unless another stream may have unread pieces in it. */
  #free(memory: ArrayBufferLike, reader: ClientHttp2Stream): void {
    for (const stream of this.#running) if (stream !== reader && stream.readableLength > 0) return;
    freeMemory(memory);
  }
}

/** Decodes a copy: fields of bytes are views of the message, whose memory is used again. */
function decoded<Response>({ responseDeserialize }: Method<never, Response>, message: Buffer): Response {
  return responseDeserialize(Buffer.from(message));
}

class MessageReception {
  readonly #stream: ClientHttp2Stream;
  readonly #gathered: MessageAssembler;
  #isOver = false;
  #end: IncomingHttpHeaders | undefined;
  /** Why this side has ended the call. */
  #failure: Error | undefined;
  /** Why the stream broke. */
  #cause: unknown;
  #wake: () => void = () => undefined;
  #sending: AbortController | undefined;

  /**
   * Pieces are views of the memory into which the connection was read. `onPassed` is called with each such memory when a
   * piece of a later one has come: neither this stream nor Node's parser needs it any more.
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
      const code = head[":status"] ?? 0;
      if (head["grpc-status"] !== undefined) this.#end = head;
      else if (code !== constants.HTTP_STATUS_OK) {
        this.cancel(told(STATUS_OF_HTTP[code] ?? status.UNAVAILABLE, `HTTP status ${code}`));
      }
    });
    // The peer's status ends the call, whatever is left to send.
    stream.once("end", () => {
      if (!stream.writableFinished) this.cancel();
    });
    // Only remembered here; `close` follows and ends the iteration.
    stream.on("error", (cause) => {
      this.#cause ??= cause;
    });
    stream.once("close", () => this.#finish());
  }

  sendMeanwhile(requests: AsyncIterable<Buffer>): void {
    this.#sending = new AbortController();
    send(requests, this.#stream, this.#sending.signal).then(
      () => this.#stream.end(),
      (cause: unknown) => this.cancel(new PeerError("failed", "the request ended early", { cause })),
    );
  }

  /** Does not wait for the stream to close, which it does only when the connection takes bytes. */
  cancel(failure?: Error): void {
    this.#failure ??= failure;
    this.#stream.close(constants.NGHTTP2_CANCEL);
    this.#finish();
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
    const failure = this.#failure ?? failureIn(this.#end, this.#stream.rstCode, this.#cause);
    if (failure !== undefined) throw failure;
    if (this.#gathered.isBroken) throw new MalformedMessageError("the stream ends inside a message");
  }

  #finish(): void {
    // The status overtakes messages that wait in a paused stream, and those are lost now.
    if (this.#stream.readableLength > 0) this.#end = undefined;
    this.#isOver = true;
    this.#sending?.abort();
    this.#wake();
  }

  #take(piece: Buffer): void {
    if (this.#isOver) return;
    try {
      this.#gathered.add(piece);
    } catch (cause) {
      if (!(cause instanceof MalformedMessageError)) throw cause;
      this.cancel(cause);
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
function failureIn(end: IncomingHttpHeaders | undefined, resetCode: number, cause: unknown): Error | undefined {
  if (resetCode === constants.NGHTTP2_ENHANCE_YOUR_CALM) return told(status.RESOURCE_EXHAUSTED, "the call was reset");
  if (end === undefined) return told(status.UNAVAILABLE, "the connection broke", new Metadata(), cause);
  const said = Number(end["grpc-status"]);
  const code = isStatus(said) ? said : status.UNKNOWN;
  if (code === status.OK) return undefined;
  return told(code, unescaped(String(end["grpc-message"] ?? "")), Metadata.fromHttp2Headers(end));
}

/** Creates an error in the shape in which grpc-js reports a status. */
function told(code: status, details: string, metadata = new Metadata(), cause?: unknown): Error {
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
