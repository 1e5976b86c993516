/**
 * Resolves a request's repository to its canonical name before authorization, using containerd's `ns` query parameter
 * (the registry that it wants), the mirror address (a port or host for upstream pulls only) and Docker Hub's
 * `library/`. Handlers, challenges and the nodes to which it is forwarded see only that name.
 *
 * At the mirror address every name belongs to an upstream, and elsewhere none does unless its prefix or `ns` says so.
 * There is no fallback between the two, so nobody can shadow a private image with a public one, or the reverse.
 */

import type { HubUpstream } from "../../../shared/crdt/hub-upstreams.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { isRepositoryName } from "../../../shared/oci/reference.ts";
import { expectPolicyKnown, type Policy } from "../../../shared/policy/policy.ts";
import type { UpstreamRule } from "../../../shared/policy/sections/upstreams.ts";
import { canonicalName, isPublicRegistry, upstreamForHost } from "../../../shared/policy/upstream-names.ts";
import type { Operations } from "../../wiring/operations.ts";
import type { Route } from "../request/call.ts";
import type { RequestSource } from "../request/request-source.ts";
import { parseTarget, Query } from "../request/target.ts";
import { type Reply, withHeaders } from "../response/reply.ts";
import { HttpError } from "../response/reply-error.ts";
import { PROBE_PATHS } from "../site/health.ts";
import type { Routed } from "./router.ts";

/** Paths that the mirror address serves besides pulls. */
const MIRROR_PATHS: ReadonlySet<string> = new Set(["/v2/", "/token", ...PROBE_PATHS]);

export type Renaming = { readonly requested: string; readonly name: string; readonly namespace: string | undefined };

/**
 * At an edge, `ns` may name an upstream that the hub has added since it was last polled. Returns what the request must
 * wait for before `canonicalRequest`, if anything.
 */
export function revalidateNamespace(
  rawTarget: string,
  { restrictions, hubUpstreams }: Pick<Operations, "restrictions" | "hubUpstreams">,
): Promise<void> | undefined {
  if (restrictions.hubUrl === undefined || !rawTarget.includes("ns=")) return undefined;
  return hubUpstreams.revalidate(new URLSearchParams(rawTarget.slice(rawTarget.indexOf("?"))).get("ns") ?? undefined);
}

/** @throws {RegistryError} if the request came to the mirror address and its route or upstream is not served there. */
export function canonicalRequest(
  routed: Routed,
  { isMirror = false }: RequestSource,
  { policy: view, hubUpstreams }: Pick<Operations, "policy" | "hubUpstreams">,
): Routed & { readonly renaming?: Renaming } {
  const { route, target, params } = routed;
  if (isMirror) expectMirrorRoute(route);
  const requested = params.get("name");
  if (requested === undefined) return routed;
  const policy = view.current();
  if (policy.upstreams.length === 0 && !isMirror) return routed;

  const namespace = route.path.startsWith("/v2/") ? target.query.first("ns") : undefined;
  const upstream = selectUpstream(policy, namespace, isMirror) ?? selectHubUpstream(hubUpstreams.current(), namespace);
  const name = canonicalName(policy.upstreams, requested, upstream);
  // Every handler refuses an invalid name.
  if (name === requested || !isRepositoryName(requested)) return routed;

  const renamed = new Map(params).set("name", name);
  const path = route.path.replaceAll(/<(\w+)>/g, (_, param: string) =>
    param === "name" ? name : encodeURIComponent(params.get(param) ?? "").replace("%3A", ":"),
  );
  // Drop `ns`, or a node to which the request is forwarded would add the upstream's prefix again.
  const pairs = target.raw.slice(target.path.length + 1).split("&");
  const query = pairs.filter((pair) => new Query(pair).first("ns") === undefined).join("&");
  const canonical = { ...parseTarget(query === "" ? path : `${path}?${query}`), query: target.query };
  return { route, target: canonical, params: renamed, renaming: { requested, name, namespace } };
}

/** Rewrites `Link` and `Location` to the repository name that the client requested, which its token is scoped to. */
export function withRequestedName(reply: Reply, renaming: Renaming | undefined): Reply {
  if (renaming === undefined) return reply;
  const { requested, name, namespace } = renaming;
  const restore = (url: string): string => {
    if (!url.includes(`/v2/${name}/`)) return url;
    const ns = namespace === undefined ? "" : `${url.includes("?") ? "&" : "?"}ns=${encodeURIComponent(namespace)}`;
    return url.replace(`/v2/${name}/`, `/v2/${requested}/`) + ns;
  };
  const { Link: link, Location: location } = reply.headers;
  if (link !== undefined) return withHeaders(reply, { Link: link.replace(/(?<=^<)[^>]*/, restore) });
  return location === undefined ? reply : withHeaders(reply, { Location: restore(location) });
}

function selectUpstream(policy: Policy, namespace: string | undefined, isMirror: boolean): UpstreamRule | undefined {
  const { upstreams } = policy;
  const named = namespace === undefined ? undefined : upstreamForHost(upstreams, namespace);
  if (!isMirror) return named;
  expectPolicyKnown(policy);
  const selected = namespace === undefined ? upstreams.find(({ isDefault }) => isDefault) : named;
  if (selected !== undefined) return selected;
  const missing = namespace === undefined ? "with default: true" : "for the registry that ns names";
  const message = `this is the mirror address, and the policy has no upstream ${missing}`;
  throw new RegistryError("NAME_UNKNOWN", undefined, { message });
}

/** At an edge, resolves `ns` among the hub's upstreams. If those are unknown, a non-public host means the hub. */
function selectHubUpstream(
  upstreams: readonly HubUpstream[] | undefined,
  namespace: string | undefined,
): HubUpstream | undefined {
  if (namespace === undefined) return undefined;
  if (upstreams !== undefined) return upstreamForHost(upstreams, namespace);
  if (!isPublicRegistry(namespace)) return undefined;
  const message =
    "this edge cannot list the upstreams of its hub to resolve ns; give it credentials in upstreamAuthFile";
  throw new RegistryError("NAME_UNKNOWN", undefined, { message });
}

function expectMirrorRoute({ method, path, access }: Route): void {
  if (MIRROR_PATHS.has(path) || (access === "pull" && path.startsWith("/v2/"))) return;
  const message = "this is the mirror address, which only serves pulls from upstreams; use the registry's own address";
  if (method === "GET" || method === "HEAD") {
    throw new RegistryError("UNSUPPORTED", undefined, { status: 404, message });
  }
  throw new HttpError("UNSUPPORTED", undefined, { status: 405, message, headers: { Allow: "GET, HEAD" } });
}
