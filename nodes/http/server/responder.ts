/**
 * Tracks the requests that the cache did not answer, and sends and logs their responses. Every failure becomes an
 * error response or, when a response has already begun, a broken connection.
 */

import type { ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { InvariantError } from "../../../shared/invariant.ts";
import { BODY_IDLE_MS_MAX, BUFFERED_BYTES_MAX } from "../../../shared/limits.ts";
import { DeadlineError } from "../../cluster/runtime/request-deadline.ts";
import type { Ports } from "../../ports/ports.ts";
import type { BulkScheduler } from "../bulk/bulk-scheduler.ts";
import type { FileCopier } from "../bulk/file-copier.ts";
import { LoopBudget } from "../limits/loop-budget.ts";
import { MemoryBudget } from "../limits/memory-budget.ts";
import type { HandlerDeps, Listener } from "../request/call.ts";
import { REQUEST_ID } from "../request/meridian-headers.ts";
import { ClientGoneError, RequestBody } from "../request/request-body.ts";
import { causeOfError, causeOfReply } from "../response/failure-cause.ts";
import { emptyReply, type Reply } from "../response/reply.ts";
import { isInternalError, replyToError } from "../response/reply-error.ts";
import { type AccessLog, CLIENT_GONE, type RequestOutcome } from "./access-log.ts";
import { commonHeaders } from "./common-headers.ts";
import type { Exchange } from "./exchange.ts";
import type { Pipelining } from "./pipelining.ts";
import { type ResponseContext, sendReply } from "./send-reply.ts";

export type ResponderDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly listener: Listener;
  readonly accessLog: AccessLog;
  readonly pipelining: Pipelining;
  readonly scheduler: BulkScheduler;
  readonly copier: FileCopier;
  readonly handlerDeps: HandlerDeps;
  /** How long a body or a reader may be idle; `BODY_IDLE_MS_MAX` unless a test shortens it. */
  readonly idleMs?: number;
  /** Memory that may be buffered for slow clients; `BUFFERED_BYTES_MAX` unless a test lowers it. */
  readonly heldBytesMax?: number;
};

type SendResult = Pick<RequestOutcome, "status" | "code" | "cause" | "source" | "sources" | "sentBytes">;

const EXPECTS_CONTINUE = /\b100-continue\b/i;

export class Responder {
  readonly budget: MemoryBudget;
  readonly #deps: ResponderDeps;
  readonly #loopBudget: LoopBudget;
  readonly #inFlight = new Map<Exchange, AbortController>();
  /** Work whose request got 503 at its deadline. It may still write, so a shutdown waits for it. */
  readonly #lateWork = new Set<Promise<unknown>>();
  readonly #endlessStreams = new Set<ServerResponse>();
  #idle: PromiseWithResolvers<undefined> | undefined;
  #isClosing = false;

  constructor(deps: ResponderDeps) {
    this.#deps = deps;
    this.budget = new MemoryBudget(deps.heldBytesMax ?? BUFFERED_BYTES_MAX);
    this.#loopBudget = new LoopBudget(deps.clock);
  }

  /** Whether responses close their connections: DNS or a load balancer can only move a client when it reconnects. */
  get isClosing(): boolean {
    const { departures, regionChecks } = this.#deps.handlerDeps.operations;
    return this.#isClosing || departures.isLeaving || regionChecks.isReportedUnhealthy;
  }

  get isBusy(): boolean {
    return this.#inFlight.size > 0;
  }

  /** Disables keep-alive for all further responses and aborts endless streams. */
  close(): void {
    this.#isClosing = true;
    for (const response of this.#endlessStreams) response.destroy();
  }

  abortAll(): void {
    for (const controller of this.#inFlight.values()) {
      controller.abort(new ClientGoneError("the node is shutting down"));
    }
  }

  async waitUntilIdle(): Promise<void> {
    if (this.#inFlight.size > 0) {
      this.#idle ??= Promise.withResolvers();
      await this.#idle.promise;
    }
    await Promise.all(this.#lateWork);
  }

  readonly onTinyChunks = (socket: Socket, count: number): void => {
    if (!socket.destroyed && !this.#loopBudget.admitTinyChunks(count)) this.disconnect(socket, "chunks");
  };

  disconnect(socket: Socket, reason: "pipeline" | "chunks" | "memory"): void {
    this.#deps.telemetry.count("meridian_http_rejected_total", { reason });
    // Node dispatches no further request of a destroyed socket, however many it has buffered: see `probe-parser.ts`.
    socket.destroy();
  }

  /** Counts the request as in flight until `send` has answered it. */
  open(exchange: Exchange): ResponseContext {
    if (exchange.responseContext !== undefined) return exchange.responseContext;
    const { request, response } = exchange;
    const { clock, timers, scheduler, copier, idleMs = BODY_IDLE_MS_MAX } = this.#deps;
    const controller = new AbortController();
    const onClose = (): void => this.#inFlight.get(exchange)?.abort(new ClientGoneError("the client went away"));
    // A broken connection closes as well, but an `error` event without a listener would end the process.
    response.once("close", onClose).on("error", onClose);
    this.#inFlight.set(exchange, controller);
    this.#onInFlightChanged();
    if (request.socket.destroyed) onClose();

    const isContinueExpected = request.httpVersion === "1.1" && EXPECTS_CONTINUE.test(request.headers.expect ?? "");
    const limits = { clock, timers, idleMs, budget: this.budget, loopBudget: this.#loopBudget };
    const { signal } = controller;
    const account = exchange.caller?.name;
    const body = new RequestBody({ request, response, isContinueExpected, scheduler, account, signal, ...limits });
    const isLast = (): boolean => this.isClosing;
    exchange.responseContext = {
      method: request.method ?? "",
      response,
      body,
      timers,
      idleMs,
      isLast,
      scheduler,
      account,
      copier,
      trace: exchange.trace,
      onSendfile: () => exchange.releaseDescriptors?.(),
      signal,
    };
    return exchange.responseContext;
  }

  /** Never rejects. `error` is the failure that `reply` renders, if any. */
  async send(exchange: Exchange, reply: Reply, error?: unknown): Promise<void> {
    const { accessLog, pipelining, clock } = this.#deps;
    const { response } = exchange;
    const { socket } = exchange.request;
    const context = this.open(exchange);
    const { body } = reply;
    const evict = (): void => this.disconnect(socket, "memory");
    if (body.kind === "bytes") this.budget.hold(body.bytes.buffer, body.bytes.length, evict);
    if (body.kind === "chunked" && body.isEndless) this.#endlessStreams.add(response);
    if (body.kind !== "stream") exchange.releaseDescriptors?.();
    try {
      // The parser may still be in the middle of this request, whose body would then look unread.
      await Promise.resolve();
      const delivered = await this.#deliver(exchange, context, reply, error);
      const durationMs = clock.monotonicMs() - exchange.startedMs;
      accessLog.record(exchange, { ...delivered, receivedBytes: context.body.receivedBytes, durationMs });
    } catch (cause) {
      this.#logError("a request failed", exchange, cause);
      response.destroy();
    } finally {
      if (body.kind === "bytes") this.budget.release(body.bytes.buffer, evict);
      exchange.releaseDescriptors?.();
      this.#endlessStreams.delete(response);
      this.#inFlight.delete(exchange);
      this.#onInFlightChanged();
      pipelining.leave(socket);
    }
  }

  async #deliver(exchange: Exchange, opened: ResponseContext, reply: Reply, error: unknown): Promise<SendResult> {
    if (error instanceof DeadlineError) this.#trackLateWork(exchange, error.work);
    if (isClientGone(error, opened)) return await abandon(reply, opened);
    const context = error instanceof DeadlineError ? this.#cancelWork(exchange, opened, error) : opened;
    const isInternal = error !== undefined && isInternalError(error);
    if (isInternal) this.#logError("a request failed", exchange, error);
    const { status } = reply;
    const source = reply.headers["Meridian-Source"];
    try {
      const common = commonHeaders(this.#deps.handlerDeps.self, exchange.rawTarget);
      const headers = { ...common, ...reply.headers, [REQUEST_ID]: exchange.trace.id };
      const sentBytes = await sendReply({ ...reply, headers }, context, exchange.deadline);
      const cause = status >= 500 ? causeOfReply(reply) : undefined;
      return { status, code: isInternal ? "FAULT" : reply.code, cause, source, sources: reply.sources, sentBytes };
    } catch (failure) {
      if (isClientGone(failure, context)) return await abandon(emptyReply(status), context);
      if (context.response.headersSent || error !== undefined) {
        this.#logError("a response broke off", exchange, failure);
        context.response.destroy();
        return { status, code: "BROKEN_OFF", cause: causeOfError(failure), source, sentBytes: 0 };
      }
      // The body failed before its first byte, so the client can still get an error.
      return await this.#deliver(exchange, context, replyToError(failure), failure);
    }
  }

  #trackLateWork(exchange: Exchange, work: Promise<unknown>): void {
    const ended: Promise<unknown> = work
      .catch((cause: unknown) => {
        if (cause instanceof InvariantError) this.#logError("a request failed", exchange, cause);
      })
      .finally(() => this.#lateWork.delete(ended));
    this.#lateWork.add(ended);
  }

  /** Aborts what the request is waiting for, and returns a context in which the error can still be sent. */
  #cancelWork(exchange: Exchange, context: ResponseContext, error: DeadlineError): ResponseContext {
    const controller = new AbortController();
    context.body.abort(error);
    this.#inFlight.get(exchange)?.abort(error);
    this.#inFlight.set(exchange, controller);
    return { ...context, signal: controller.signal };
  }

  #logError(event: string, { route }: Exchange, cause: unknown): void {
    this.#deps.telemetry.log("error", event, { route: route?.path, cause });
  }

  #onInFlightChanged(): void {
    const { telemetry, listener } = this.#deps;
    telemetry.set("meridian_http_in_flight_requests", { listener }, this.#inFlight.size);
    if (this.#inFlight.size > 0) return;
    this.#idle?.resolve(undefined);
    this.#idle = undefined;
  }
}

function isClientGone(error: unknown, { signal }: ResponseContext): boolean {
  return error instanceof ClientGoneError || signal.aborted;
}

async function abandon({ body }: Reply, { response }: ResponseContext): Promise<SendResult> {
  response.destroy();
  if (body.kind === "stream") await body.close();
  return { status: CLIENT_GONE, code: undefined, sentBytes: 0 };
}
