/**
 * Bounds the memory that requests take. grpc-js limits each message, but buffers a partial one for as long as the
 * caller likes, in every call of every connection, before any handler has authenticated the caller. It also keeps the
 * last whole message until the next begins or the call ends.
 *
 * All calls share one budget, and when it is used up, the call with the oldest request is reset. Requests of peers
 * arrive and are answered soon, so they get through beside any number of stalled ones. A deadline would not do: it
 * bounds the time and not the bytes, and a slow link needs a long one. Compressed calls are refused: no peer compresses
 * a request, and a few bytes could expand to a whole message.
 */
import { constants, type ServerHttp2Stream } from "node:http2";
import { ServerInterceptingCall, type ServerInterceptor, status } from "@grpc/grpc-js";
import { RPC_REQUESTS_BYTES_MAX } from "../../../shared/limits.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { hasKnownInternals, http2StreamOf, isCompressed } from "./call-internals.ts";

/** Memory overhead of each received piece of a message: a caller may send one byte at a time. */
const PIECE_BYTES = 256;
/** A complete message that retains at most this much is not counted, or long transfers would be reset first. */
const SMALL_BYTES = 8 * 1024;

/** The memory retained by a call's latest message. `last` is the read buffer of its latest piece. */
type Retained = { bytes: number; last: ArrayBufferLike | undefined; isReplaceable: boolean };

export class CallLimits {
  readonly #telemetry: Pick<Telemetry, "count" | "log">;
  /** The memory that each call retains, oldest call first. */
  readonly #retained = new Map<ServerHttp2Stream, Retained>();
  #bytes = 0;
  #isFirstCall = true;

  constructor(telemetry: Pick<Telemetry, "count" | "log">) {
    this.#telemetry = telemetry;
  }

  readonly intercept: ServerInterceptor = ({ requestStream }, call) => {
    if (this.#isFirstCall && !hasKnownInternals(call)) {
      this.#telemetry.log(
        "error",
        "this version of grpc-js is not supported: the total memory of peer requests is not limited",
      );
    }
    this.#isFirstCall = false;
    const stream = http2StreamOf(call);
    if (isCompressed(call)) {
      this.#telemetry.count("meridian_peer_calls_refused_total", { reason: "compressed" });
      call.sendStatus({ code: status.UNIMPLEMENTED, details: "this server takes no compressed requests" });
      return new ServerInterceptingCall(call);
    }
    if (stream === undefined) return new ServerInterceptingCall(call);

    // Runs before the listener of grpc-js, which may complete a message with this piece.
    stream.prependListener("data", (piece: Buffer) => this.#charge(stream, piece));
    stream.once("close", () => this.#release(stream));
    return new ServerInterceptingCall(call, {
      start: (begin) =>
        begin({
          onReceiveMessage: (message, pass) => {
            this.#onMessage(stream, requestStream);
            pass(message);
          },
        }),
    });
  };

  /** A piece retains the entire buffer that was read from the socket with it. */
  #charge(stream: ServerHttp2Stream, { buffer }: Buffer): void {
    if (stream.closed) return;
    if (this.#retained.get(stream)?.isReplaceable === true) this.#release(stream);
    const retained = this.#retained.getOrInsert(stream, { bytes: 0, last: undefined, isReplaceable: false });
    const bytes = PIECE_BYTES + (buffer === retained.last ? 0 : buffer.byteLength);
    retained.last = buffer;
    retained.bytes += bytes;
    this.#bytes += bytes;
    for (const oldest of this.#retained.keys()) {
      if (this.#bytes <= RPC_REQUESTS_BYTES_MAX) return;
      this.#reset(oldest);
    }
  }

  /** A unary request is retained until its call ends; in a stream, each message replaces the previous one. */
  #onMessage(stream: ServerHttp2Stream, isStreaming: boolean): void {
    const retained = this.#retained.get(stream);
    if (retained === undefined) return;
    retained.isReplaceable = isStreaming;
    if (retained.bytes <= SMALL_BYTES) this.#release(stream);
  }

  /** Resets the stream. Sending a status would leave it half open, and grpc-js would keep its buffers. */
  #reset(stream: ServerHttp2Stream): void {
    this.#release(stream);
    this.#telemetry.count("meridian_peer_calls_refused_total", { reason: "memory" });
    // Callers see this code as RESOURCE_EXHAUSTED. Source: gRPC over HTTP/2, "Errors".
    stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM);
  }

  #release(stream: ServerHttp2Stream): void {
    this.#bytes -= this.#retained.get(stream)?.bytes ?? 0;
    this.#retained.delete(stream);
  }
}
