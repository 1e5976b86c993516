/** Converts between a registry address as typed by a user and its base URL. */
import { isLoopbackHost, parseHostPort } from "../../../shared/host-port.ts";

/** Returns the URL of `host` (`host` or `host:port`): HTTP for loopback or with `isPlainHttp`, else HTTPS. */
export function baseUrlOf(host: string, isPlainHttp: boolean | undefined): URL {
  const name = parseHostPort(host)?.host ?? host;
  return new URL(`${isPlainHttp === true || isLoopbackHost(name) ? "http" : "https"}://${host}`);
}

/** Returns the address as a user would type it: the host, with the scheme if that is not the default. */
export function addressOf({ host, origin }: URL): string {
  return baseUrlOf(host, undefined).origin === origin && /[.:]/.test(host) ? host : origin;
}
