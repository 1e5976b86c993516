/**
 * Registers the routes with fastify. Its router accepts absolute targets and cannot match a parameter that contains
 * slashes, as a repository name does. So it sees only paths that `parseTarget` has accepted, with the name encoded as
 * one segment. All of `/v2` is one wildcard route, within which `RouteTable` finds the endpoint.
 */

import type { FastifyInstance, FastifyRequest, RouteHandlerMethod } from "fastify";
import { LRUCache } from "lru-cache";
import { isJsonObject } from "../../../shared/encoding/json.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { METHODS, pathParam, type Route } from "../request/call.ts";
import { invalidTargetError, parseTarget, type Target } from "../request/target.ts";
import { HttpError } from "../response/reply-error.ts";
import { RouteTable } from "./route-table.ts";

export type Routed = { readonly route: Route; readonly target: Target; readonly params: ReadonlyMap<string, string> };

export const OCI_PREFIX = "/v2/";
const OCI_WILDCARD = `${OCI_PREFIX}*`;
/** No route has this path. */
const UNROUTABLE = "/-";
const PARAM = /<(\w+)>/g;
/** The targets of reads that are remembered, for each method. A longer target may have a query that takes much memory. */
const RECENT_READS = { countMax: 256, lengthMax: 256 } as const;

export class Router {
  readonly #oci: RouteTable;
  readonly #withRepository: RouteTable;
  /** The routes outside `/v2`, by method and fastify's pattern. */
  readonly #routes: ReadonlyMap<string, Route>;
  readonly #unknownPath: () => RegistryError;
  /** By method and target. Many hosts read the same few, and routing is a twentieth of a response from the cache. */
  readonly #recentReads = new Map(
    ["GET", "HEAD"].map((method) => [method, new LRUCache<string, Routed>({ max: RECENT_READS.countMax })]),
  );

  /** `unknownPath` returns the error for a path that no route has. */
  constructor(routes: readonly Route[], unknownPath = noSuchEndpoint) {
    this.#unknownPath = unknownPath;
    const { oci = [], others = [] } = Object.groupBy(routes, ({ path }) =>
      path.startsWith(OCI_PREFIX) ? "oci" : "others",
    );
    this.#oci = new RouteTable(oci);
    this.#withRepository = new RouteTable(others.filter(({ path }) => path.includes("<name>")));
    this.#routes = new Map(others.map((route) => [`${route.method} ${patternOf(route)}`, route]));
  }

  register(app: FastifyInstance, handler: RouteHandlerMethod): void {
    const hidden = { hide: true };
    app.route({ method: [...METHODS], url: OCI_WILDCARD, schema: hidden, handler });
    for (const route of this.#routes.values()) {
      app.route({ method: route.method, url: patternOf(route), schema: { ...(route.schema ?? hidden) }, handler });
    }
  }

  /** Returns the path that fastify is to route. */
  rewrite(rawTarget: string): string {
    if (rawTarget.startsWith(OCI_PREFIX)) return OCI_PREFIX;
    try {
      return this.#canonicalPath(parseTarget(rawTarget));
    } catch {
      // The pipeline parses it again and reports what is wrong.
      return UNROUTABLE;
    }
  }

  /** Returns what `resolve` has lately returned for the same read below `/v2`. */
  getCached(method: string, rawTarget: string): Routed | undefined {
    return this.#recentReads.get(method)?.get(rawTarget);
  }

  /** @throws {RegistryError} `UNSUPPORTED`: 405 if only other methods have the path, else 404. Or `NAME_INVALID`. */
  resolve(request: FastifyRequest, target: Target): Routed {
    const { method, url, server, params } = request;
    if (url === OCI_PREFIX) {
      const found = this.#oci.match(target);
      const route = found?.routes.find((candidate) => candidate.method === method);
      if (found === undefined || route === undefined) {
        throw this.#noRoute(found?.routes.map((other) => other.method) ?? []);
      }
      const routed = { route, target, params: found.params };
      if (target.raw.length <= RECENT_READS.lengthMax) this.#recentReads.get(method)?.set(target.raw, routed);
      return routed;
    }
    const route = this.#routes.get(`${method} ${request.routeOptions.url ?? ""}`);
    if (route === undefined) {
      throw this.#noRoute(METHODS.filter((other) => isJsonObject(server.findRoute({ method: other, url }))));
    }
    const values = Object.entries(params ?? {}).map(([name, value]) => [name, String(value)] as const);
    if (values.some(([name, value]) => name !== "name" && value.includes("/"))) {
      throw invalidTargetError("contains an encoded slash outside a repository's name");
    }
    return { route, target, params: new Map(values) };
  }

  #noRoute(allowed: readonly string[]): RegistryError {
    if (allowed.length === 0) return this.#unknownPath();
    return new HttpError("UNSUPPORTED", { allowed }, { headers: { Allow: allowed.join(", ") } });
  }

  #canonicalPath(target: Target): string {
    const { segments, endsInSlash } = target;
    if (segments[0] === "v2") return OCI_PREFIX;
    if (endsInSlash && segments.length > 0) return UNROUTABLE;
    const found = this.#withRepository.match(target);
    if (found === undefined) return `/${segments.map(encodeURIComponent).join("/")}`;
    return found.path.replaceAll(PARAM, (_, name: string) => encodeURIComponent(pathParam(found, name)));
  }
}

function patternOf({ path }: Route): string {
  return path.replaceAll(PARAM, ":$1");
}

function noSuchEndpoint(): RegistryError {
  return new RegistryError("UNSUPPORTED", undefined, { status: 404, message: "no such endpoint" });
}
