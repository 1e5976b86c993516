/** Decides the URL by which a request's client knows this node. Clients send their passwords there. */
import { formatHostPort, parseHostPort } from "../../../shared/host-port.ts";
import type { Call, HandlerDeps } from "./call.ts";

const HOST = /^[\w.:[\]-]{1,255}$/;

/** Both are safe to send back in a header. */
type PublicOrigin = Pick<URL, "origin" | "host">;
type Deps = Pick<HandlerDeps, "registryAddress" | "registryUrl" | "sharedUrl">;

export function publicOriginOf({ headers, source }: Pick<Call, "headers" | "source">, deps: Deps): PublicOrigin {
  const requested = source.forwardedHost ?? headers.host ?? "";
  const host = HOST.test(requested) ? requested : formatHostPort(deps.registryAddress());
  if (source.isHttps) return { origin: `https://${host}`, host };
  // A proxy may terminate TLS without saying so, or be missing from `trustedProxies`.
  return findAdvertisedHttps(host, deps) ?? { origin: `http://${host}`, host };
}

function findAdvertisedHttps(host: string, { registryUrl, sharedUrl }: Deps): URL | undefined {
  const requested = URL.parse(`https://${host}`);
  const advertised = [sharedUrl, registryUrl]
    .flatMap((url) => URL.parse(url ?? "") ?? [])
    .filter(({ protocol, hostname }) => protocol === "https:" && hostname === requested?.hostname);
  const samePort = advertised.find(({ port }) => port === requested?.port);
  // nginx's `$host` drops the port.
  const hasPort = parseHostPort(host) !== undefined;
  return hasPort ? samePort : (samePort ?? advertised[0]);
}
