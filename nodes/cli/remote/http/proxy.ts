/**
 * Chooses a proxy by `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`, as Docker and other Go programs do. undici's own
 * choice differs: it sends loopback through the proxy, and knows no address ranges.
 */
import { BlockList, isIP } from "node:net";
import { isLoopbackHost, parseHostPort } from "../../../../shared/host-port.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { type Session, variable } from "../../terminal/session.ts";
import { hostnameOf } from "../server-address.ts";

/** Returns the proxy for `url`, or `undefined` to connect directly. @throws {CliError} */
export function proxyFor(url: URL, environment: Session["environment"]): URL | undefined {
  const read = (key: string): string | undefined =>
    variable(environment, key) ?? variable(environment, key.toLowerCase());
  const name = url.protocol === "https:" ? "HTTPS_PROXY" : "HTTP_PROXY";
  const value = read(name);
  if (value === undefined || isLoopbackHost(hostnameOf(url))) return undefined;
  const exceptions =
    read("NO_PROXY")
      ?.toLowerCase()
      .match(/[^\s,]+/g) ?? [];
  if (exceptions.some((exception) => matches(exception, url))) return undefined;

  const proxy = URL.parse(value.includes("://") ? value : `http://${value}`);
  if (proxy !== null && /^(?:https?|socks5):$/.test(proxy.protocol)) return proxy;
  throw new CliError({
    exitCode: EXIT.usage,
    what: "not the address of a proxy",
    where: name,
    hint: "write http://HOST:PORT",
  });
}

function matches(exception: string, url: URL): boolean {
  const hostname = hostnameOf(url);
  if (exception === "*") return true;
  if (exception.includes("/")) return isInRange(hostname, exception);
  const [, pattern = exception, port] =
    isIP(exception) === 0 ? (/^\[?(.*?)\]?(?::([0-9]+))?$/.exec(exception) ?? []) : [];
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
