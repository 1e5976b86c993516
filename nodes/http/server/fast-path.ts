/**
 * The cache step of the pipeline: an authorized read whose response is in memory is answered synchronously. Most
 * requests of a registry are such reads, and a promise, an abort signal and a timer for each would cost more than the
 * response. Requests with a body, a range, a consistency header or a query other than `ns` go to their handler.
 */

import type { ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import { BODY_IDLE_MS_MAX, BUFFERED_SMALL_BYTES, MEDIUM_BLOB_BYTES_MAX } from "../../../shared/limits.ts";
import type { Principal } from "../auth/principal.ts";
import { WRITE_BYTES } from "../bulk/file-copier.ts";
import { ROUND_ROBIN_LENGTH_MAX } from "../bulk/slot-queue.ts";
import { MAX_STALENESS, MIN_VERSION, REQUEST_ID } from "../request/meridian-headers.ts";
import { lengthOf, type Reply } from "../response/reply.ts";
import { commonHeaders, withNamespace } from "./common-headers.ts";
import type { Exchange } from "./exchange.ts";
import type { ResponderDeps } from "./responder.ts";
import type { Routed } from "./router.ts";
import { WriteBatch } from "./write-batch.ts";

/** Medium responses that may be buffered for slow readers. Beyond that, only small responses take the fast path. */
export const UNSENT_RESPONSES_MAX = 16;

/** Request headers that may change the response, announce a body, or ask for `100 Continue`. */
const SLOW_PATH_HEADERS = [
  "content-length",
  "transfer-encoding",
  "expect",
  "range",
  MIN_VERSION,
  MAX_STALENESS,
] as const;

/** Matches a query with only `ns`, which containerd sends with every request to a mirror. */
const ONLY_NAMESPACE = /^[^?]*\?ns=[^&]*$/;

export class FastPath {
  readonly #deps: ResponderDeps;
  /** Headers of every response, names and values alternating. */
  readonly #commonRawHeaders: readonly string[];
  /** Responses not yet flushed to the kernel. Each keeps its bytes in memory, even if the cache evicts them. */
  readonly #unsent = new Set<Promise<undefined>>();
  readonly #batch = new WriteBatch((exchange) => this.#releaseWhenSent(exchange));
  #unsentMedium = 0;

  constructor(deps: ResponderDeps) {
    this.#deps = deps;
    this.#commonRawHeaders = Object.entries(commonHeaders(deps.handlerDeps.self, "/v2/")).flat();
  }

  /** Returns true if the response was served from the cache. @throws {RegistryError} as the route's handler would. */
  tryRespond(exchange: Exchange, { route, params, target }: Routed, caller: Principal): boolean {
    const { request, response, rawTarget } = exchange;
    const { headers } = request;
    // A response without a socket waits for the one before it on the connection.
    if (route.getCached === undefined || response.socket === null) return false;
    if (rawTarget.includes("?") && !ONLY_NAMESPACE.test(rawTarget)) return false;
    for (const name of SLOW_PATH_HEADERS) if (headers[name] !== undefined) return false;

    const { handlerDeps, accessLog, clock, scheduler } = this.#deps;
    // A layer from memory must be encrypted too, so it does not pass a queue.
    const isBusy = this.#unsentMedium >= UNSENT_RESPONSES_MAX || scheduler.waitingDownloads > ROUND_ROBIN_LENGTH_MAX;
    const bytesMax = isBusy ? BUFFERED_SMALL_BYTES : MEDIUM_BLOB_BYTES_MAX;
    const reply = route.getCached({ params, headers, caller, source: exchange.source, bytesMax }, handlerDeps);
    if (reply === undefined) return false;
    const bytes = reply.body.kind === "bytes" && request.method !== "HEAD" ? reply.body.bytes : undefined;
    const sentBytes = bytes?.length ?? 0;
    if (sentBytes > bytesMax) return false;

    response.writeHead(reply.status, this.#rawHeadersOf(withNamespace(reply, target), exchange.trace.id));
    if (sentBytes <= BUFFERED_SMALL_BYTES) this.#batch.add(exchange, bytes);
    else {
      if (bytes !== undefined && request.socket instanceof TLSSocket) endInPieces(response, request.socket, bytes);
      else response.end(bytes);
      this.#countUntilSent(exchange);
      this.#releaseWhenSent(exchange);
    }
    const durationMs = clock.monotonicMs() - exchange.startedMs;
    accessLog.record(exchange, {
      status: reply.status,
      code: undefined,
      source: reply.headers["Meridian-Source"],
      receivedBytes: 0,
      sentBytes,
      durationMs,
      isCached: true,
    });
    return true;
  }

  /** Waits until all responses are flushed to the kernel. Node would otherwise mistake their connections for idle. */
  async flush(): Promise<void> {
    this.#batch.flush();
    await Promise.all(this.#unsent);
  }

  /** Small responses do not count: each is unsent until a TLS thread reports back, however fast its client is. */
  #countUntilSent({ request: { socket }, response }: Exchange): void {
    if (socket.writableLength === 0 || response.closed) return;
    this.#unsentMedium += 1;
    response.once("close", () => (this.#unsentMedium -= 1));
  }

  #releaseWhenSent({ request: { socket }, response }: Exchange): void {
    if (socket.writableLength === 0 || response.closed) this.#deps.pipelining.leave(socket);
    else this.#waitUntilSent(socket, response);
  }

  #rawHeadersOf({ status, headers, body }: Reply, requestId: string): string[] {
    const fields = [...this.#commonRawHeaders, REQUEST_ID, requestId];
    for (const name of Object.keys(headers)) fields.push(name, headers[name] ?? "");
    if (status !== 304) fields.push("Content-Length", String(lengthOf(body)));
    return fields;
  }

  /**
   * Delays the connection's next request until the kernel has accepted the response, and disconnects a stalled reader.
   * Only the socket's own timeout can detect one, because it restarts whenever a write makes progress.
   */
  #waitUntilSent(socket: Socket, response: ServerResponse): void {
    const { telemetry, idleMs = BODY_IDLE_MS_MAX } = this.#deps;
    const sent = Promise.withResolvers<undefined>();
    this.#unsent.add(sent.promise);
    const onTimeout = (): void => {
      telemetry.log("debug", "a client stopped reading");
      socket.destroy();
    };
    socket.setTimeout(idleMs, onTimeout);
    response.once("close", () => {
      socket.off("timeout", onTimeout);
      // Clear the timeout, unless the server has already replaced it with its keep-alive timeout.
      if (socket.timeout === idleMs) socket.setTimeout(0);
      this.#unsent.delete(sent.promise);
      sent.resolve(undefined);
      this.#deps.pipelining.leave(socket);
    });
  }
}

/** The timeout of a TLS socket sees no progress within one write, and would take a slow reader for a stalled one. */
function endInPieces(response: ServerResponse, socket: Socket, bytes: Uint8Array): void {
  let rest = bytes;
  const end = (): void => {
    socket.off("end", end);
    response.end(rest);
  };
  const writeNext = (error?: unknown): void => {
    if (error instanceof Error || response.writableEnded) return;
    if (rest.length <= WRITE_BYTES) return end();
    const piece = rest.subarray(0, WRITE_BYTES);
    rest = rest.subarray(WRITE_BYTES);
    response.write(piece, writeNext);
  };
  // Node ends a socket as soon as its client half-closes.
  socket.prependListener("end", end);
  writeNext();
}
