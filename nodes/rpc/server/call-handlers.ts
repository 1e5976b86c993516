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
import { identifyCaller } from "../call/caller.ts";
import { type MessageSink, type MessageSource, readMessages, writeMessages } from "../call/messages.ts";
import { failureOf, type GrpcFailure, methodName, StatusError } from "../call/status.ts";
import { expectCertified, expectOpenToEvicted } from "../tls/authorize-peer.ts";

export type CallHandlersDeps = {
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
const CALL_ENDED = new StatusError(status.CANCELLED, "the call is over");

export class CallHandlers {
  readonly #deps: CallHandlersDeps;
  readonly #duplexCalls = new Set<AbortController>();

  constructor(deps: CallHandlersDeps) {
    this.#deps = deps;
  }

  unary<Request, Response>(
    handle: (calls: PeerCalls, request: Request, signal: AbortSignal) => Promise<Response>,
  ): handleUnaryCall<Request, Response> {
    return (call, respond) => {
      const { signal } = cancellationOf(call);
      const run = async (): Promise<Response> => await handle(this.#callsFor(call), call.request, signal);
      run().then(
        (response) => {
          this.#count(call, status.OK);
          respond(null, response);
        },
        (error: unknown) => respond(this.#toErrorResponse(call, error, signal)),
      );
    };
  }

  /** `directSink` may return a sink that bypasses grpc-js. */
  stream<Request, Response>(
    handle: (calls: PeerCalls, request: Request, signal: AbortSignal) => AsyncIterable<Response>,
    directSink?: (call: object) => MessageSink<Response> | undefined,
  ): handleServerStreamingCall<Request, Response> {
    return (call) => {
      const { signal } = cancellationOf(call);
      const sink = directSink?.(call);
      if (directSink !== undefined && sink === undefined) {
        this.#deps.telemetry.log("debug", "a call took the slow path");
      }
      this.#streamResponses(call, signal, (calls) => handle(calls, call.request, signal), sink);
    };
  }

  /** Handles a bidirectional call, which lasts until one side ends it or `endAll` is called. */
  duplex<Request, Response>(
    handle: (calls: PeerCalls, requests: AsyncIterable<Request>, signal: AbortSignal) => AsyncIterable<Response>,
  ): handleBidiStreamingCall<Request, Response> {
    return (call) => {
      const cancellation = cancellationOf(call);
      const { signal } = cancellation;
      this.#duplexCalls.add(cancellation);
      signal.addEventListener("abort", () => this.#duplexCalls.delete(cancellation), { once: true });
      this.#streamResponses<Response>(call, signal, (calls) =>
        handle(calls, readRequests<Request>(call, signal), signal),
      );
    };
  }

  /** Aborts the bidirectional streams, which never end by themselves. Other calls may finish. */
  endAll(): void {
    for (const cancellation of this.#duplexCalls) {
      cancellation.abort(new StatusError(status.UNAVAILABLE, `${this.#deps.self.node} is stopping`));
    }
  }

  #streamResponses<Response>(
    call: OutgoingCall<Response>,
    signal: AbortSignal,
    handle: (calls: PeerCalls) => AsyncIterable<Response>,
    sink: MessageSink<Response> = call,
  ): void {
    const run = async (): Promise<void> => {
      const caller = this.#authenticate(call);
      if (methodName(call.getPath()).startsWith("Blobs/")) this.#deps.onBlobRead?.(call.getPeer(), caller.node);
      const responses = handle(this.#deps.service(caller));
      // An eviction also ends the streams that are already open.
      const whileAllowed = (message: Response): Response => {
        this.#expectAllowed(call, caller);
        return message;
      };
      const messages = this.#deps.isAuthenticated ? mapAsync(responses, whileAllowed) : responses;
      // Tells the caller that the call was accepted, long before there may be anything to send.
      call.sendMetadata(new Metadata());
      await writeMessages(messages, sink, signal);
      signal.throwIfAborted();
    };
    run().then(
      () => {
        this.#count(call, status.OK);
        call.end();
      },
      (error: unknown) => call.emit("error", this.#toErrorResponse(call, error, signal)),
    );
  }

  #callsFor(call: Call): PeerCalls {
    const caller = this.#authenticate(call);
    const calls = this.#deps.service(caller);
    // A handshake repeats the caller's identity in its body, which is not checked against the certificate.
    return this.#deps.isAuthenticated
      ? { ...calls, handshake: async (_, signal) => await calls.handshake(caller, signal) }
      : calls;
  }

  #authenticate(call: Call): NodeInfo {
    const { self, readNodeInfo, isAuthenticated } = this.#deps;
    const caller = identifyCaller(call.metadata, readNodeInfo, self);
    if (!isAuthenticated) return caller;
    expectCertified(caller.node, call.getAuthContext().sslPeerCertificate);
    this.#expectAllowed(call, caller);
    return caller;
  }

  #expectAllowed(call: Call, { node }: NodeInfo): void {
    if (this.#deps.isEvicted?.(node) === true) expectOpenToEvicted(node, methodName(call.getPath()));
  }

  #toErrorResponse(call: Call, error: unknown, signal: AbortSignal): ServerErrorResponse {
    const failure = failureOf(signal.aborted ? signal.reason : error) ?? this.#logUnexpected(call, error);
    this.#count(call, failure.code);
    return Object.assign(new Error(failure.details), failure);
  }

  #logUnexpected(call: Call, error: unknown): GrpcFailure {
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
  call.once("cancelled", () => cancellation.abort(CALL_ENDED));
  return cancellation;
}

/** Yields the caller's messages until it stops or the call ends. A broken stream just ends: `signal` says why. */
async function* readRequests<Request>(
  call: MessageSource<Request>,
  signal: AbortSignal,
): AsyncGenerator<Request, void> {
  try {
    yield* readMessages<Request>(call);
  } catch (cause) {
    if (!signal.aborted) throw cause;
  }
}
