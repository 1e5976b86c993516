/**
 * Bounds the memory that requests take. grpc-js limits each message, but keeps what it has of one for as long as the
 * caller likes, in every call of every connection, before any handler has seen who calls. It also keeps the last whole
 * message until the next begins or the call ends.
 *
 * All calls share one budget, and when it is used up, the call with the oldest request is reset. Requests of peers arrive
 * and are answered soon, so they get through beside any number of stalled ones. A deadline would not do: it bounds the
 * time and not the bytes, and a slow link needs a long one. Compressed calls are refused: no peer compresses a request,
 * and a few bytes could stand for a whole message.
 */
import { constants, type ServerHttp2Stream } from "node:http2";
import { ServerInterceptingCall, type ServerInterceptor, status } from "@grpc/grpc-js";
import { RPC_REQUESTS_BYTES_MAX } from "../../../shared/limits.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { hasKnownInternals, isCompressed, streamBelow } from "./call-internals.ts";

/** What a piece of a message costs besides its bytes: a caller may send them one by one. */
const PIECE_BYTES = 256;
/** A whole message that keeps no more than this alive is not counted, or long transfers would be the first to go. */
const SMALL_BYTES = 8 * 1024;

/** The latest message of a call. `last` is the memory that its latest piece lies in. */
type Kept = { bytes: number; last: ArrayBufferLike | undefined; isWhole: boolean };

export class CallLimits {
  readonly #telemetry: Pick<Telemetry, "count" | "log">;
  /** The oldest first. */
  readonly #kept = new Map<ServerHttp2Stream, Kept>();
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
    const stream = streamBelow(call);
    if (isCompressed(call)) {
      this.#telemetry.count("meridian_peer_calls_refused_total", { reason: "compressed" });
      call.sendStatus({ code: status.UNIMPLEMENTED, details: "this server takes no compressed requests" });
      return new ServerInterceptingCall(call);
    }
    if (stream === undefined) return new ServerInterceptingCall(call);

    // Before grpc-js, which may complete a message with this piece.
    stream.prependListener("data", (piece: Buffer) => this.#charge(stream, piece));
    stream.once("close", () => this.#release(stream));
    return new ServerInterceptingCall(call, {
      start: (begin) =>
        begin({
          onReceiveMessage: (message, pass) => {
            this.#arrived(stream, requestStream);
            pass(message);
          },
        }),
    });
  };

  /** A piece keeps alive all that was read from the socket together with it. */
  #charge(stream: ServerHttp2Stream, { buffer }: Buffer): void {
    if (stream.closed) return;
    if (this.#kept.get(stream)?.isWhole === true) this.#release(stream);
    const kept = this.#kept.getOrInsert(stream, { bytes: 0, last: undefined, isWhole: false });
    const bytes = PIECE_BYTES + (buffer === kept.last ? 0 : buffer.byteLength);
    kept.last = buffer;
    kept.bytes += bytes;
    this.#bytes += bytes;
    for (const oldest of this.#kept.keys()) {
      if (this.#bytes <= RPC_REQUESTS_BYTES_MAX) return;
      this.#reset(oldest);
    }
  }

  /** A single request stays with its call; of a stream of messages, each replaces the one before. */
  #arrived(stream: ServerHttp2Stream, isOfStream: boolean): void {
    const kept = this.#kept.get(stream);
    if (kept === undefined) return;
    kept.isWhole = isOfStream;
    if (kept.bytes <= SMALL_BYTES) this.#release(stream);
  }

  /** A status would leave the stream half open, and with it what grpc-js has kept. */
  #reset(stream: ServerHttp2Stream): void {
    this.#release(stream);
    this.#telemetry.count("meridian_peer_calls_refused_total", { reason: "memory" });
    // Callers see this code as RESOURCE_EXHAUSTED. Source: gRPC over HTTP/2, "Errors".
    stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM);
  }

  #release(stream: ServerHttp2Stream): void {
    this.#bytes -= this.#kept.get(stream)?.bytes ?? 0;
    this.#kept.delete(stream);
  }
}
