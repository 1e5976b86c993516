/**
 * Wraps the peer service in gRPC handlers, which authenticate the caller, convert every failure to a status, and count
 * each call once. The service never sees gRPC; the caller never sees a stack trace.
 */
import type { EventEmitter } from "node:events";
import {
  type handleBidiStreamingCall,
  type handleServerStreamingCall,
  type handleUnaryCall,
  Metadata,
  type ServerErrorResponse,
  type ServerUnaryCall,
  status,
} from "@grpc/grpc-js";
import type { NodeInfo__Output } from "../../../proto/gen/meridian/v1/NodeInfo.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { mapAsync } from "../../../shared/collections/map-async.ts";
import type { NodeInfo, PeerCalls, PeerService } from "../../ports/peers.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { callerOf } from "../call/caller.ts";
import { type MessageSink, type MessageSource, received, send } from "../call/messages.ts";
import { type Failure, failureOf, methodName, StatusError } from "../call/status.ts";
import { expectCertified, expectOpenToEvicted } from "../tls/authorize-peer.ts";

export type AnswersDeps = {
  readonly self: NodeInfo;
  readonly service: PeerService;
  readonly telemetry: Telemetry;
  /** Whether callers have certificates. Only then are node names verified and evictions enforced. */
  readonly isAuthenticated: boolean;
  readonly isEvicted?: (node: NodeId) => boolean;
  /** Called with the remote address of each connection that carries a blob read. */
  readonly onBlobRead?: (address: string, reader: NodeId) => void;
  readonly readNodeInfo: (bytes: Buffer) => NodeInfo__Output;
};

type Call = EventEmitter &
  Pick<ServerUnaryCall<unknown, unknown>, "metadata" | "getPath" | "getPeer" | "getAuthContext">;
type OutgoingCall<Response> = Call &
  MessageSink<Response> & { readonly sendMetadata: (metadata: Metadata) => void; readonly end: () => unknown };

/** The shared abort reason of every finished call: capturing a stack would cost more than handling a handshake. */
const CALL_IS_OVER = new StatusError(status.CANCELLED, "the call is over");

export class Answers {
  readonly #deps: AnswersDeps;
  readonly #endless = new Set<AbortController>();

  constructor(deps: AnswersDeps) {
    this.#deps = deps;
  }

  unary<Request, Response>(
    answer: (calls: PeerCalls, request: Request, signal: AbortSignal) => Promise<Response>,
  ): handleUnaryCall<Request, Response> {
    return (call, respond) => {
      const { signal } = cancellationOf(call);
      const run = async (): Promise<Response> => await answer(this.#callsFor(call), call.request, signal);
      run().then(
        (response) => {
          this.#count(call, status.OK);
          respond(null, response);
        },
        (error: unknown) => respond(this.#failed(call, error, signal)),
      );
    };
  }

  /** `directSink` may return a sink that bypasses grpc-js. */
  stream<Request, Response>(
    answer: (calls: PeerCalls, request: Request, signal: AbortSignal) => AsyncIterable<Response>,
    shorter?: (call: object) => MessageSink<Response> | undefined,
  ): handleServerStreamingCall<Request, Response> {
    return (call) => {
      const { signal } = cancellationOf(call);
      const sink = shorter?.(call);
      if (shorter !== undefined && sink === undefined) this.#deps.telemetry.log("debug", "a call took the slow path");
      this.#streamResponses(call, signal, (calls) => answer(calls, call.request, signal), sink);
    };
  }

  /** Handles a bidirectional call, which lasts until one side ends it or `endAll` is called. */
  exchange<Request, Response>(
    answer: (calls: PeerCalls, requests: AsyncIterable<Request>, signal: AbortSignal) => AsyncIterable<Response>,
  ): handleBidiStreamingCall<Request, Response> {
    return (call) => {
      const cancellation = cancellationOf(call);
      const { signal } = cancellation;
      this.#endless.add(cancellation);
      signal.addEventListener("abort", () => this.#endless.delete(cancellation), { once: true });
      this.#streamResponses<Response>(call, signal, (calls) => answer(calls, untilOver<Request>(call, signal), signal));
    };
  }

  /** Ends the calls that would never end by themselves; the others may finish. */
  endAll(): void {
    for (const cancellation of this.#endless) {
      cancellation.abort(new StatusError(status.UNAVAILABLE, `${this.#deps.self.node} is stopping`));
    }
  }

  #streamResponses<Response>(
    call: OutgoingCall<Response>,
    signal: AbortSignal,
    answer: (calls: PeerCalls) => AsyncIterable<Response>,
    sink: MessageSink<Response> = call,
  ): void {
    const run = async (): Promise<void> => {
      const caller = this.#callerOf(call);
      if (methodName(call.getPath()).startsWith("Blobs/")) this.#deps.onBlobRead?.(call.getPeer(), caller.node);
      const answered = answer(this.#deps.service(caller));
      // An eviction also ends the streams that are already open.
      const whileAllowed = (message: Response): Response => {
        this.#expectAllowed(call, caller);
        return message;
      };
      const messages = this.#deps.isAuthenticated ? mapAsync(answered, whileAllowed) : answered;
      // Tells the caller that the call was accepted, long before there may be anything to send.
      call.sendMetadata(new Metadata());
      await send(messages, sink, signal);
      signal.throwIfAborted();
    };
    run().then(
      () => {
        this.#count(call, status.OK);
        call.end();
      },
      (error: unknown) => call.emit("error", this.#failed(call, error, signal)),
    );
  }

  #callsFor(call: Call): PeerCalls {
    const caller = this.#callerOf(call);
    const calls = this.#deps.service(caller);
    // A handshake repeats the caller's identity in its body, which is not checked against the certificate.
    return this.#deps.isAuthenticated
      ? { ...calls, greet: async (_, signal) => await calls.greet(caller, signal) }
      : calls;
  }

  #callerOf(call: Call): NodeInfo {
    const { self, readNodeInfo, isAuthenticated } = this.#deps;
    const caller = callerOf(call.metadata, readNodeInfo, self);
    if (!isAuthenticated) return caller;
    expectCertified(caller.node, call.getAuthContext().sslPeerCertificate);
    this.#expectAllowed(call, caller);
    return caller;
  }

  #expectAllowed(call: Call, { node }: NodeInfo): void {
    if (this.#deps.isEvicted?.(node) === true) expectOpenToEvicted(node, methodName(call.getPath()));
  }

  #failed(call: Call, error: unknown, signal: AbortSignal): ServerErrorResponse {
    const failure = failureOf(signal.aborted ? signal.reason : error) ?? this.#unforeseen(call, error);
    this.#count(call, failure.code);
    return Object.assign(new Error(failure.details), failure);
  }

  #unforeseen(call: Call, error: unknown): Failure {
    this.#deps.telemetry.log("error", "a call from a peer failed", { method: methodName(call.getPath()), error });
    return { code: status.INTERNAL, details: "the call failed", metadata: new Metadata() };
  }

  #count(call: Call, code: status): void {
    const method = methodName(call.getPath());
    this.#deps.telemetry.count("meridian_rpc_calls_total", { method, side: "server", code: status[code] });
  }
}

/** Returns a controller that aborts when the call is ended by the caller, the connection, or this side. */
function cancellationOf(call: EventEmitter): AbortController {
  const cancellation = new AbortController();
  call.once("cancelled", () => cancellation.abort(CALL_IS_OVER));
  return cancellation;
}

/** Yields the caller's messages until it stops or the call ends. A broken stream just ends: `signal` says why. */
async function* untilOver<Request>(call: MessageSource<Request>, signal: AbortSignal): AsyncGenerator<Request, void> {
  try {
    yield* received<Request>(call);
  } catch (cause) {
    if (!signal.aborted) throw cause;
  }
}
