/** `host:port`, as used for listeners, peers and image names. IPv6 addresses are bracketed. */

export type HostPort = {
  /** A name, an IPv4 address, or an IPv6 address without its brackets. */
  readonly host: string;
  /** 0 selects an ephemeral port, and is valid only for listeners. */
  readonly port: number;
};

const PORT_MAX = 65_535;
const HOST_LENGTH_MAX = 253;
const NAME = /^[a-zA-Z0-9_](?:[a-zA-Z0-9._-]*[a-zA-Z0-9])?$/;
const IPV6 = /^[0-9a-fA-F:.]*:[0-9a-fA-F:.]*(?:%[a-zA-Z0-9._-]+)?$/;
const OCTET = "(?:25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])";
const IPV4_LOOPBACK = new RegExp(`^127(?:\\.${OCTET}){3}$`);

/** Returns `undefined` unless `text` is a host, a colon and a port from 0 to 65535. */
export function parseHostPort(text: string): HostPort | undefined {
  const colon = text.lastIndexOf(":");
  if (colon < 1) return undefined;
  const host = parseHost(text.slice(0, colon));
  const port = parsePort(text.slice(colon + 1));
  return host === undefined || port === undefined ? undefined : { host, port };
}

export function formatHostPort({ host, port }: HostPort): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Reports whether only this machine can reach `host`; false when in doubt. */
export function isLoopbackHost(host: string): boolean {
  const name = host.toLowerCase();
  return name === "localhost" || name === "::1" || IPV4_LOOPBACK.test(name);
}

/** Reports whether `host` is a wildcard address, which others cannot connect to. */
export function isWildcardHost(host: string): boolean {
  return host === "0.0.0.0" || host === "::";
}

function parseHost(text: string): string | undefined {
  if (text.length > HOST_LENGTH_MAX) return undefined;
  if (text.startsWith("[") && text.endsWith("]")) {
    const address = text.slice(1, -1);
    return IPV6.test(address) ? address : undefined;
  }
  return NAME.test(text) ? text : undefined;
}

function parsePort(text: string): number | undefined {
  if (!/^(?:0|[1-9][0-9]{0,4})$/.test(text)) return undefined;
  const port = Number(text);
  return port <= PORT_MAX ? port : undefined;
}

/** Without the brackets of an IPv6 address. */
export function hostnameOf({ hostname }: URL): string {
  return hostname.replace(/^\[(.*)\]$/, "$1");
}

/**
 * Returns the URL without a trailing slash, or `undefined` if it is not just `http://` or `https://`, a reachable host,
 * and perhaps a port.
 */
export function originOf(text: string): string | undefined {
  const url = URL.parse(text);
  if (url === null || (url.protocol !== "http:" && url.protocol !== "https:")) return undefined;
  return url.href === `${url.origin}/` && !isWildcardHost(url.hostname.replaceAll(/[[\]]/g, ""))
    ? url.origin
    : undefined;
}
