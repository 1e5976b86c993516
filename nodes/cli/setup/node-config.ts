/** Builds a new node's configuration, and checks that its ports are free. */
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { createServer, type Server } from "node:net";
import { networkInterfaces } from "node:os";
import { parseDocument, stringify } from "yaml";
import type { PeerMode } from "../../../shared/cluster/invitation-token.ts";
import { formatHostPort, type HostPort, isLoopbackHost } from "../../../shared/host-port.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { codeOf } from "../../platform/system/system-error.ts";
import type { TlsFiles } from "../../platform/tls/check-material.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";
import type { Layout } from "./setup-options.ts";

export type Listeners = Readonly<Record<keyof Layout["ports"], HostPort>>;

export type NodeSettings = {
  readonly node: string;
  readonly region: string;
  readonly host: string;
  readonly listen: Listeners;
  readonly cluster?: string;
  readonly sharedUrl?: string | undefined;
  readonly hasCaKey: boolean;
  readonly peerMode?: PeerMode | undefined;
  readonly auth: object;
};

export function configText(layout: Layout, settings: NodeSettings): string {
  const { node, region, cluster, host, listen, sharedUrl, hasCaKey, peerMode, auth } = settings;
  const { data, ports, joinFile, caFile, caKeyFile, certFile, keyFile } = layout;
  const registry = new URL(`https://${formatHostPort({ host, port: ports.registry })}`).origin;
  return stringify({
    node,
    region,
    cluster,
    data,
    listen: Object.fromEntries(Object.entries(listen).map(([name, address]) => [name, formatHostPort(address)])),
    advertise: { registry, peer: formatHostPort({ host, port: ports.peer }), shared: sharedUrl },
    joinFile,
    tls: clientTlsOf(layout),
    peers: {
      tls: { caFile, certFile, keyFile, ...(hasCaKey && { caKeyFile }), renew: true },
      ...(peerMode !== undefined && { [peerMode]: true }),
    },
    auth,
  });
}

export function clientTlsOf({ publicTls, publicCopy, isService, certFile, keyFile }: Layout): TlsFiles {
  if (publicTls === undefined) return { certFile, keyFile };
  return isService ? publicCopy : publicTls;
}

/** Returns the configuration `text` with the layout's certificate for clients. Other keys and comments stay. */
export function withClientTls(text: string, layout: Layout): string {
  const document = parseDocument(text);
  for (const [key, path] of Object.entries(clientTlsOf(layout))) document.setIn(["tls", key], path);
  return document.toString();
}

export async function listenersFor(host: string, { ports }: Layout): Promise<Listeners> {
  // A listener on :: accepts IPv4 too.
  const wildcard = (await usesIpv6(host)) ? "::" : "0.0.0.0";
  const at = (port: number): HostPort => ({ host: isLoopbackHost(host) ? host : wildcard, port });
  return { registry: at(ports.registry), peer: at(ports.peer), ops: at(ports.ops) };
}

async function usesIpv6(host: string): Promise<boolean> {
  const own = Object.values(networkInterfaces())
    .flatMap((addresses) => addresses ?? [])
    .filter(({ family }) => family === "IPv6");
  // The name may not be in DNS yet, or resolve only for other machines. A link-local address has a scope.
  if (own.some(({ internal, scopeid }) => !internal && scopeid === 0)) return true;
  const named = await lookup(host, { all: true }).catch(() => []);
  return own.length > 0 && named.some(({ family }) => family === 6);
}

export async function expectFreePorts({ registry, peer, ops }: Listeners, hint?: string): Promise<void> {
  for (const address of [registry, peer, ops]) await once((await listenOn(address, "", hint)).close(), "close");
}

/** Starts a server that writes `reply` to each connection and closes it. @throws {CliError} */
export async function listenOn(address: HostPort, reply: string, hint?: string): Promise<Server> {
  const server = createServer((socket) => socket.on("error", () => undefined).end(reply, () => socket.destroy()));
  await once(server.listen(address), "listening").catch((cause: unknown) => {
    const remedy =
      codeOf(cause) === "EACCES" ? "run this as root with --systemd" : "stop the program that listens there";
    throw new CliError({
      exitCode: EXIT.conflict,
      what: `cannot listen on port ${address.port}: ${codeOf(cause) === "EADDRINUSE" ? "it is in use" : messageOf(cause)}`,
      where: formatHostPort(address),
      hint: hint ?? `${remedy}, or choose other ports with --ports`,
    });
  });
  return server;
}
