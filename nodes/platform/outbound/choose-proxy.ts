/**
 * Chooses a proxy by `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`, as Docker and other Go programs do. undici's own
 * logic differs: it proxies loopback addresses and does not support CIDR ranges.
 */
import { BlockList, isIP } from "node:net";
import { hostnameOf, isLoopbackHost, parseHostPort } from "../../../shared/host-port.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

/** Returns the proxy for `url`, `undefined` to connect directly, or the name of an invalid proxy variable. */
export function chooseProxy(url: URL, environment: Environment): URL | { readonly invalid: string } | undefined {
  const read = (key: string): string | undefined =>
    [environment[key], environment[key.toLowerCase()]].find((text) => text !== undefined && text !== "");
  const name = url.protocol === "https:" ? "HTTPS_PROXY" : "HTTP_PROXY";
  const value = read(name);
  if (value === undefined || isLoopbackHost(hostnameOf(url))) return undefined;
  const noProxyEntries =
    read("NO_PROXY")
      ?.toLowerCase()
      .match(/[^\s,]+/g) ?? [];
  if (noProxyEntries.some((entry) => matches(entry, url))) return undefined;

  const proxy = URL.parse(value.includes("://") ? value : `http://${value}`);
  return proxy !== null && isUsable(proxy) ? proxy : { invalid: name };
}

function isUsable({ protocol, username, password }: URL): boolean {
  try {
    // A URL may hold a bare %, but the agents fail to decode it.
    decodeURIComponent(`${username}:${password}`);
  } catch {
    return false;
  }
  return /^(?:https?|socks5?):$/.test(protocol);
}

function matches(entry: string, url: URL): boolean {
  const hostname = hostnameOf(url);
  if (entry === "*") return true;
  if (entry.includes("/")) return isInRange(hostname, entry);
  const [, pattern = entry, port] = isIP(entry) === 0 ? (/^\[?(.*?)\]?(?::([0-9]+))?$/.exec(entry) ?? []) : [];
  const defaultPort = url.protocol === "https:" ? 443 : 80;
  if (port !== undefined && Number(port) !== (parseHostPort(url.host)?.port ?? defaultPort)) return false;
  return hostname === pattern || hostname.endsWith(`.${pattern.replace(/^\*?\./, "")}`);
}

function isInRange(address: string, cidr: string): boolean {
  const [, network = "", bits] = /^(.+)\/([0-9]+)$/.exec(cidr) ?? [];
  const version = isIP(network);
  if (version === 0 || Number(bits) > (version === 4 ? 32 : 128)) return false;
  const family = version === 4 ? "ipv4" : "ipv6";
  const range = new BlockList();
  range.addSubnet(network, Number(bits), family);
  return range.check(address, family);
}
