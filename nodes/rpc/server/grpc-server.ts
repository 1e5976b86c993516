/** The gRPC server for peers, on sockets that the caller accepts. Every resource that a peer can use is limited. */
import type { Socket } from "node:net";
import { logVerbosity, Server, ServerCredentials, type ServerOptions, setLogVerbosity } from "@grpc/grpc-js";
import { RPC_MESSAGE_BYTES_MAX } from "../../../shared/limits.ts";
import { RunningReads } from "../../cluster/transfer/outbound/running-reads.ts";
import type { Proto } from "../../codec/load-proto.ts";
import type { PeerCalls } from "../../ports/peers.ts";
import { CallHandlers, type CallHandlersDeps } from "./call-handlers.ts";
import { CallLimits } from "./call-limits.ts";
import { HealthService } from "./health-service.ts";
import { addPeerMethods } from "./peer-methods.ts";

export type GrpcServerDeps = Omit<CallHandlersDeps, "readNodeInfo"> & {
  readonly proto: Proto;
  /** What `/readyz` says, for the health service. Always true by default. */
  readonly isReady?: () => boolean;
};

export type GrpcServer = {
  readonly serve: (socket: Socket) => void;
  /** Resolves when the blob reads that peers have in progress have ended. */
  readonly blobsSent: () => Promise<void>;
  /** Ends subscriptions at once and everything else after `graceMs`. */
  readonly stop: (graceMs: number) => void;
};

/** Maximum number of open calls on one connection. */
const STREAMS_PER_CONNECTION_MAX = 64;

const OPTIONS: ServerOptions = {
  "grpc.max_receive_message_length": RPC_MESSAGE_BYTES_MAX,
  "grpc.max_send_message_length": RPC_MESSAGE_BYTES_MAX,
  "grpc.max_concurrent_streams": STREAMS_PER_CONNECTION_MAX,
  "grpc.keepalive_time_ms": 10_000,
  // On a slow link the ping waits behind the chunks of all running reads. Callers find dead connections sooner.
  "grpc.keepalive_timeout_ms": 60_000,
  "grpc.enable_channelz": 0,
};

export function createGrpcServer({ proto, isReady = () => true, ...deps }: GrpcServerDeps): GrpcServer {
  // Silences grpc-js: it also throws the errors that it prints, and non-JSON lines break log parsers.
  setLogVerbosity(logVerbosity.NONE);
  const readNodeInfo = proto.control.Greet.requestType.deserialize;
  const reads = new RunningReads((delayMs, callback) => setTimeout(callback, delayMs).unref());
  const handlers = new CallHandlers({
    ...deps,
    readNodeInfo,
    service: (caller) => trackReads(deps.service(caller), reads),
  });
  const health = new HealthService(["meridian.v1.Control", "meridian.v1.Metadata", "meridian.v1.Blobs"], isReady);

  const server = new Server({ ...OPTIONS, interceptors: [new CallLimits(deps.telemetry).intercept] });
  addPeerMethods(server, handlers);
  server.addService(proto.health, health.handlers());
  // Under mutual TLS the listener has already done the handshake.
  const injector = server.createConnectionInjector(ServerCredentials.createInsecure());
  return {
    serve: (socket) => injector.injectConnection(socket),
    blobsSent: async () => await reads.drain(),
    stop: (graceMs) => {
      health.stop();
      handlers.endAll();
      // Asks every peer to close its connection (GOAWAY); running calls may finish first.
      injector.drain(graceMs);
    },
  };
}

function trackReads(calls: PeerCalls, reads: RunningReads): PeerCalls {
  return {
    ...calls,
    readBlob: (digest, offset, signal, options) => {
      signal.addEventListener("abort", reads.begin(digest, options?.isPiece === true), { once: true });
      return calls.readBlob(digest, offset, signal, options);
    },
  };
}
