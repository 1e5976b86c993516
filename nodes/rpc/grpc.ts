/** Creates the gRPC client and server for calls between nodes. */

import { loadProto } from "../codec/load-proto.ts";
import type { NodeInfo, Peers } from "../ports/peers.ts";
import type { Telemetry } from "../ports/telemetry.ts";
import { createGrpcPeers } from "./client/peers.ts";
import { createGrpcServer, type GrpcServer, type GrpcServerDeps } from "./server/grpc-server.ts";
import { checkGrpcCredentials } from "./tls/grpc-credentials.ts";
import type { PeerTls } from "./tls/peer-tls.ts";

export type Grpc = {
  /** Unset when nodes talk in plaintext. */
  readonly tls: PeerTls | undefined;
  readonly peers: (ownInfo: () => NodeInfo) => Peers;
  readonly createServer: (deps: Omit<GrpcServerDeps, "proto" | "isAuthenticated">) => GrpcServer;
};

export function createGrpc(telemetry: Telemetry, tls?: PeerTls): Grpc {
  if (tls !== undefined) checkGrpcCredentials();
  const proto = loadProto();
  return {
    tls,
    peers: createGrpcPeers({ proto, telemetry, tls }),
    createServer: (deps) => createGrpcServer({ ...deps, proto, isAuthenticated: tls !== undefined }),
  };
}
