import type { HandlerDeps } from "../request/call.ts";
import type { Target } from "../request/target.ts";
import { type Headers, type Reply, withHeaders } from "../response/reply.ts";

const V2_PATH = /^\/v2(?:[/?]|$)/;

/** A valid `ns` parameter is a host with an optional port. No other value is echoed in a header. */
const NAMESPACE = /^[A-Za-z0-9._:[\]-]{1,255}$/;

/** Headers that every response has, unless its handler sets them. */
export function commonHeaders({ node, region }: HandlerDeps["self"], rawTarget: string): Headers {
  return {
    "Meridian-Node": node,
    "Meridian-Region": region,
    "X-Content-Type-Options": "nosniff",
    "Content-Security-Policy": "default-src 'none'; sandbox",
    ...(V2_PATH.test(rawTarget) ? { "Docker-Distribution-API-Version": "registry/2.0" } : {}),
  };
}

/**
 * Echoes `ns`, the registry for which the client uses this node as a mirror. It may select one of the policy's
 * upstreams, but this node never connects to a host that a client names.
 * Source: distribution-spec, "Registry Proxying".
 */
export function withNamespace(reply: Reply, { path, query }: Target): Reply {
  const namespace = query.first("ns");
  if (namespace === undefined || !path.startsWith("/v2") || !NAMESPACE.test(namespace)) return reply;
  return withHeaders(reply, { "OCI-Namespace": namespace });
}
