/**
 * Diagnoses proxy misconfigurations from responses. A node sets `Meridian-Node` on every response, so one without that
 * header came from a proxy.
 */
import { API_PREFIX } from "../../../shared/api/endpoint.ts";
import { formatSize } from "../../../shared/format.ts";
import { parseChallenge } from "../../platform/registry-client/auth/challenge.ts";
import {
  displayUrl,
  type HttpRequest,
  type HttpResponse,
  isFromMeridian,
  isWebPage,
} from "../../platform/registry-client/http/message.ts";
import { type FailureKind, RemoteError, unlessRemoteFails } from "../../platform/registry-client/remote-error.ts";

export const HEALTH_PATH = "/healthz/region";
/** Meridian's paths besides `/v2/`. Generic proxy configurations for registries often omit them. */
const OWN_PATHS = ["/token", API_PREFIX, HEALTH_PATH];
const GATEWAY_STATUSES = [502, 503, 504];
const PAGE_BYTES_MAX = 64 * 1024;

export const BODY_LIMIT_HINT = "lift the proxy's limit; in nginx, client_max_body_size 0";
export const DROPPED_AUTHORIZATION = {
  what: "the proxy drops the Authorization header: the node saw no credentials, although they were sent",
  hint: "let the proxy pass Authorization on, for /token too",
};

type Diagnosis = { readonly what: string; readonly hint: string; readonly kind?: FailureKind };

/** @throws {RemoteError} unless the response came from a node, or from the blob store that a node redirected to. */
export async function expectFromNode(request: HttpRequest, response: HttpResponse): Promise<void> {
  const isCrossOrigin = response.url.origin !== request.url.origin;
  const isBlobRead = request.method === "GET" && /\/blobs\/[^/]+[:%][^/]+$/.test(request.url.pathname);
  if (isCrossOrigin ? isBlobRead : isFromMeridian(response)) return;
  const described = await describeResponse(response);
  const diagnosis = isCrossOrigin
    ? diagnoseRedirect(request, response)
    : diagnoseProxyResponse(request, response, described);
  throw errorOf(diagnosis, request, response);
}

/** @throws {RemoteError} if a node's 401 shows that a proxy altered the request or the challenge. */
export function checkChallenge(request: HttpRequest, response: HttpResponse, hasCredentials: boolean): void {
  if (response.status !== 401 || !isFromMeridian(response)) return;
  const diagnosis = diagnoseChallenge(request, response, hasCredentials);
  if (diagnosis === undefined) return;
  response.discard();
  throw errorOf(diagnosis, request, response);
}

/** @throws {RemoteError} unless an upload's `Location` has the same origin as the request. */
export function expectOwnLocation(request: HttpRequest, response: HttpResponse): void {
  const { url } = request;
  const location = response.header("location");
  const target = location === undefined ? null : URL.parse(location, url);
  if (target?.origin === url.origin) return;
  const what =
    target === null
      ? "the proxy drops the Location header of an upload"
      : `Location has the wrong ${joinWords(wrongParts(target, url))}: it names ${target.origin}, not ${url.origin}`;
  const hint = "a node names only a path there, so let the proxy leave the header alone; in nginx, proxy_redirect off";
  throw errorOf({ what, hint }, request, response);
}

function errorOf({ what, hint, kind = "failed" }: Diagnosis, request: HttpRequest, { status }: HttpResponse) {
  return new RemoteError({ kind, what, where: `${request.method} ${displayUrl(request.url)}`, hint, status });
}

/** Reads or discards the body. Returns, for example, `404 from nginx, with the HTML page "404 Not Found"`. */
async function describeResponse(response: HttpResponse): Promise<string> {
  const server = response.header("server");
  const head = `${response.status}${server === undefined ? "" : ` from ${server}`}`;
  if (!isWebPage(response)) {
    response.discard();
    return head;
  }
  const page = await unlessRemoteFails(["failed", "timedOut", "unreachable"], response.bytes(PAGE_BYTES_MAX));
  const title = /<(?:title|h1)>\s*([^<]{1,80}?)\s*</i.exec(new TextDecoder().decode(page))?.[1];
  return `${head}, with ${title === undefined ? "an HTML page" : `the HTML page "${title}"`}`;
}

function diagnoseRedirect({ url }: HttpRequest, response: HttpResponse): Diagnosis {
  return {
    what: `${url.pathname} is redirected to ${response.url.origin}`,
    hint: `let the proxy forward every path to the nodes, or probe ${response.url.origin} if clients use that`,
  };
}

function diagnoseProxyResponse(
  { url, method, body }: HttpRequest,
  response: HttpResponse,
  described: string,
): Diagnosis {
  const { status, header } = response;
  if (status === 413) {
    const bytes = body?.kind === "stream" ? body.length : (body?.bytes.length ?? 0);
    return { what: `the proxy limits bodies, and refuses ${formatSize(bytes)}: ${described}`, hint: BODY_LIMIT_HINT };
  }
  const challenge = status === 401 ? parseChallenge(header("www-authenticate")) : undefined;
  const path = OWN_PATHS.find((one) => url.pathname.startsWith(one));
  if (GATEWAY_STATUSES.includes(status)) {
    return {
      kind: status === 504 ? "timedOut" : "unreachable",
      // HAProxy also answers 503 for a path that none of its rules forwards.
      what: `${path === undefined ? "" : `${path} is not forwarded, or `}the proxy got no answer from a node: ${described}`,
      hint: "check that the nodes run, and the addresses, ports, TLS and health checks that the proxy has for them",
    };
  }
  if (isWebPage(response) && challenge?.scheme === "basic") {
    return {
      what: `the proxy asks for credentials of its own: ${described}`,
      hint: "remove it (auth_basic in nginx): the nodes check credentials, and need the Authorization header",
    };
  }
  if (isWebPage(response) && challenge !== undefined) {
    return {
      what: `the proxy replaces the nodes' errors with its own: ${described}`,
      hint: "let it pass errors on; in nginx, proxy_intercept_errors off",
    };
  }
  if (path !== undefined) {
    return {
      what: `${path} is not forwarded to the nodes: ${described}`,
      hint: "let the proxy forward every path, not only /v2/; in nginx, location /",
    };
  }
  if (url.pathname !== "/v2/") {
    return {
      what: `the proxy answers in place of a node: ${described}`,
      hint: `see the proxy's log; it must forward ${method}, and pass errors on (proxy_intercept_errors off in nginx)`,
    };
  }
  const isRegistry = !isWebPage(response) && header("docker-distribution-api-version") !== undefined;
  return {
    what: `${url.host} is ${isRegistry ? "a registry, but " : ""}not Meridian: ${described}`,
    hint: "check the name and the port; a proxy must forward /v2/, and pass on the header Meridian-Node",
  };
}

function diagnoseChallenge(
  { url, headers }: HttpRequest,
  response: HttpResponse,
  hasCredentials: boolean,
): Diagnosis | undefined {
  if (url.pathname === "/token") return undefined;
  const header = response.header("www-authenticate") ?? "";
  const challenge = parseChallenge(header);
  if (challenge?.scheme !== "bearer") {
    return { what: "the proxy drops the WWW-Authenticate header", hint: "let it pass on all response headers" };
  }
  const realm = URL.parse(challenge.realm);
  if (realm?.origin !== url.origin) return wrongRealm(challenge.realm, realm, url);

  // A node says why it refuses a token, unless the token is missing or anonymous; `/v2/` accepts an anonymous one.
  const isTokenEnough = hasCredentials || url.pathname === "/v2/";
  if (headers?.["authorization"] === undefined || !isTokenEnough || header.includes(',error="')) return undefined;
  return DROPPED_AUTHORIZATION;
}

function wrongRealm(text: string, realm: URL | null, url: URL): Diagnosis {
  const parts = realm === null ? ["host"] : wrongParts(realm, url);
  const hints = [
    ...(parts.includes("scheme")
      ? ["let the proxy set X-Forwarded-Proto, and list it in trustedProxies of every node"]
      : []),
    ...(parts.join() === "scheme"
      ? []
      : ["let the proxy pass Host on with its port; in nginx, proxy_set_header Host $http_host"]),
  ];
  return {
    what: `the authentication realm has the wrong ${joinWords(parts)}: it is ${text}, not ${url.origin}/token`,
    hint: hints.join("; "),
  };
}

function wrongParts(actual: URL, expected: URL): readonly string[] {
  return [
    ...(actual.protocol === expected.protocol ? [] : ["scheme"]),
    ...(actual.hostname === expected.hostname ? [] : ["host"]),
    ...(actual.port === expected.port ? [] : ["port"]),
  ];
}

function joinWords(words: readonly string[]): string {
  return words.join(" and ").replace(/ and (?=.* and )/, ", ");
}
