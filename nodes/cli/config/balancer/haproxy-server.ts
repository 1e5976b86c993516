/** The line by which HAProxy reaches a node, in its backends and in the relay of its checks. */
import type { NodeAddress } from "../nearest-nodes.ts";
import { expectHostName, hostPortOf, isTls, type Proxy } from "./balancer.ts";

export type Haproxy = Proxy & {
  /** The nodes whose names are looked up again while HAProxy runs. */
  readonly inDns: ReadonlySet<string>;
  /** A port without TLS for the checks. No clients queue there, so it tells a hung node from a busy one sooner. */
  readonly checkPort: number | undefined;
};

export function serverLine({ node, url }: NodeAddress, { shared, caPath, inDns, checkPort }: Haproxy): string {
  // By default HAProxy prefers IPv6 even without a route, and gives two ports of one host different addresses.
  const dns = inDns.has(node) ? " resolvers meridian resolve-prefer ipv4 resolve-opts allow-dup-ip" : "";
  // `port` also turns TLS off for the checks.
  const check = checkPort === undefined ? "" : ` port ${checkPort}`;
  const server = `  server ${node} ${hostPortOf(url)}${dns}${check}`;
  if (!isTls(url)) return server;
  const name = expectHostName(shared);
  return `${server} ssl verify required ca-file "${caPath}" verifyhost ${name} sni str(${name}) check-sni ${name}`;
}
