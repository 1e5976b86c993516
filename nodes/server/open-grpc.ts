/** Sets up the connections between nodes, with what tunnels need from this machine: its CAs and its proxy. */
import type { Agent } from "node:https";
import process from "node:process";
import { createSecureContext } from "node:tls";
import { inboundOf } from "../../shared/cluster/inbound.ts";
import { type NodeConfig, wildcardToLoopback } from "../../shared/config/config.ts";
import { LATE_ANSWER_MS_MAX } from "../../shared/limits.ts";
import { defaultCas } from "../platform/outbound/default-cas.ts";
import { chooseConnectProxy, ProxyAgent } from "../platform/outbound/proxy-agent.ts";
import type { Telemetry } from "../ports/telemetry.ts";
import type { TlsSource } from "../ports/tls.ts";
import { createGrpc, type Grpc } from "../rpc/grpc.ts";
import type { Certificates } from "./certificates.ts";

export function openGrpc(config: NodeConfig, { peer, peerFiles }: Certificates, telemetry: Telemetry): Grpc {
  if (peerFiles === undefined) return createGrpc(telemetry);
  return createGrpc(telemetry, peer, {
    node: config.node,
    region: config.region,
    inbound: inboundOf(config.peers),
    ownListener: wildcardToLoopback(config.listen.peer),
    configuredRoutes: config.routes,
    httpsAgent: tunnelAgent(peerFiles, telemetry),
  });
}

/** The cluster's own CA is trusted too, because it signs the registry's certificate of a node that `init` has set up. */
function tunnelAgent(peerFiles: TlsSource, { log }: Telemetry): () => Agent {
  const choose = (url: URL) => chooseConnectProxy(url, process.env);
  const create = (): Agent => {
    const secureContext = createSecureContext({ ca: defaultCas().concat(peerFiles.current().ca ?? []) });
    return new ProxyAgent({ secureContext }, { choose, user: "a tunnel", timeoutMs: LATE_ANSWER_MS_MAX, log });
  };
  // Created at the first tunnel: parsing the CAs takes far longer than a handshake.
  let agent: Agent | undefined;
  peerFiles.onChange(() => {
    agent = undefined;
  });
  return () => (agent ??= create());
}
