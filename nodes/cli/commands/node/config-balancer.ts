import { isIPv4 } from "node:net";
import { Argument, type Command, InvalidArgumentError } from "commander";
import type { ClusterJson } from "../../../../shared/api/cluster.ts";
import { UPSTREAMS_API } from "../../../../shared/api/upstreams.ts";
import {
  addressHash,
  BALANCER_PROGRAMS,
  type BalancerProgram,
  formatBackendList,
} from "../../../../shared/cluster/backend-list.ts";
import { parseSubnet } from "../../../../shared/cluster/subnet.ts";
import { formatHostPort, parseHostPort } from "../../../../shared/host-port.ts";
import { isHub } from "../../../../shared/policy/sections/upstreams.ts";
import type { Chain } from "../../../platform/tls/chain.ts";
import {
  type BalancerFile,
  expectHostName,
  hostPortOf,
  isTls,
  type Proxy,
  portOf,
} from "../../config/balancer/balancer.ts";
import { gdnsd, gdnsdZone } from "../../config/balancer/gdnsd.ts";
import { haproxy } from "../../config/balancer/haproxy.ts";
import { expectUniformTls, NGINX_EVENTS, nginx } from "../../config/balancer/nginx.ts";
import { findNodesInDns, keepResolvable, type ResolvedNode, withAddresses } from "../../config/balancer/node-names.ts";
import { neverRuleWarnings, unstatedRegionNote } from "../../config/mirror-warnings.ts";
import { inRegions, type NodeAddress, nearestFirst, nodeAddresses, parseRegions } from "../../config/nearest-nodes.ts";
import { defaultRegistryCa, warnOfMissingName } from "../../config/registry-trust.ts";
import { examples, type ServerOptions, withHttpOptions, withOutputOptions, withServerOption } from "../../options.ts";
import { findServer } from "../../remote/find-server.ts";
import { ObservedCertificates } from "../../remote/observed-certificates.ts";
import { usageError } from "../../terminal/cli-error.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";

const CERT_PATH = "/etc/meridian/front.pem";
const SYSTEM_CA_PATH = "/etc/ssl/certs/ca-certificates.crt";
const OPS_PORT = 9000;

type ClientSubnet = { readonly region: string; readonly subnet: string };

type BalancerOptions = ServerOptions & {
  readonly region?: string;
  readonly regions?: readonly string[];
  readonly shared?: URL;
  readonly listen?: string;
  readonly cert?: string;
  readonly registryCa?: string;
  readonly addresses?: true;
  readonly clients?: readonly ClientSubnet[];
  readonly checkPort?: number;
  readonly zone?: readonly string[];
};

/** The shared URL, the clients' region, and a function that orders the nodes by distance from a region. */
type ClientView = {
  readonly shared: URL;
  readonly region: string;
  readonly isRegionStated: boolean;
  readonly nodesFrom: (region: string) => readonly NodeAddress[];
  /** The answering server's certificates, if the nodes have TLS. */
  readonly chain: Chain | undefined;
};

/** A generated configuration file, and the nodes that it lists. */
type GeneratedFile = BalancerFile & { readonly nodes: readonly NodeAddress[] };

export function defineBalancer(config: Command, session: Session): void {
  withServerOption(withHttpOptions(withOutputOptions(config.command("front"))))
    .description("Print the configuration of a proxy or DNS server that routes one name to the nearest healthy region.")
    .addArgument(new Argument("<program>", "whose file to print").choices(BALANCER_PROGRAMS))
    .option("--region <name>", "where the clients are (default: the region of the node that answers)")
    .option("--regions <names>", "eu,us: only these regions as fallbacks (default: all)", parseRegions)
    .option("--shared <url>", "the shared URL (default: advertise.shared)", parseShared)
    .option("--listen <address>", "HOST:PORT (default: the name's port, or 53, on all addresses)", parseListen)
    .option(
      "--cert <path>",
      `for a proxy: the name's certificate and key in one file (default: ${CERT_PATH})`,
      parsePath,
    )
    .option(
      "--registry-ca <path>",
      "for a proxy: the nodes' CA (default: this node's, or those of the system)",
      parsePath,
    )
    .option("--addresses", "for nginx: write the nodes' addresses, so that it starts without DNS")
    .option("--clients <subnets>", "for gdnsd: REGION=SUBNET, with commas between them", parseClients)
    .option(
      "--check-port <port>",
      `for HAProxy and gdnsd: a port without TLS for health checks (default: the registry's; ${OPS_PORT} for gdnsd with TLS)`,
      parsePort,
    )
    .option("--zone <servers>", "for gdnsd: print the zone instead, with these name servers", parseNameServers)
    .addHelpText(
      "after",
      examples([
        ["meridian config front haproxy --region eu > meridian.cfg", "its first line says where it belongs"],
        ["meridian config front nginx --region us --registry-ca /etc/meridian/ca.crt", "nodes with a private CA"],
        ["meridian config front gdnsd --clients eu=10.1.0.0/16,us=10.2.0.0/16", "by the address of the resolver"],
        ["meridian config front gdnsd --zone ns1.example.com,ns2.example.com", "the zone file for that"],
      ]),
    )
    .action(async (program: BalancerProgram, options: BalancerOptions) => await printFile(program, options, session));
}

async function printFile(program: BalancerProgram, options: BalancerOptions, session: Session): Promise<void> {
  checkOptionsFor(program, options);
  const certificates = new ObservedCertificates();
  const client = await findServer({ ...options, onCertificate: certificates.onCertificate }, session);
  const distances = { cluster: await client.cluster(session.signal), lag: await client.lag(session.signal) };
  const shared = options.shared ?? sharedUrlOf(distances.cluster);
  const addresses = distinctAddresses(nodeAddresses(distances.cluster, session), shared);
  const region = options.region ?? distances.cluster.region;
  const orders = new Map<string, readonly NodeAddress[]>();
  const nodesFrom = (from: string): readonly NodeAddress[] =>
    orders.getOrInsertComputed(from, () =>
      handleReadOnlyNodes(
        nearestFirst(inRegions(addresses, from, options.regions), from, distances, session),
        program,
        session,
      ),
    );
  const chain = addresses.some(({ url }) => isTls(url)) ? certificates.chainAt(client.host) : undefined;
  warnOfMissingName(chain, shared, "every node needs that name in advertise.shared and in its certificate", session);
  const isEdge = (await client.request(UPSTREAMS_API.status, {}, session.signal)).upstreams.some(isHub);
  const isRegionStated = program !== "gdnsd" && !isEdge;
  const view = { shared, region, isRegionStated, nodesFrom, chain };

  const file =
    program === "gdnsd" ? await dnsFile(view, options, session) : await proxyFile(program, view, options, session);
  const { path, lines, movesWithinSeconds } = file;
  const content = `${[`${options.zone === undefined ? "#" : ";"} ${path}`, ...lines].join("\n")}\n`;
  const endpoints = nodesFrom(region).flatMap(({ node, url }) =>
    file.nodes.some((one) => one.node === node) ? url.origin : [],
  );
  const value = { program, region, shared: shared.origin, endpoints, movesWithinSeconds, path, content };
  await printResult(session, options.format, { value, text: content });
  for (const [from, nodes] of options.zone === undefined && !isRegionStated ? orders : []) {
    const fallbacks = regionsOf(nodes).slice(1);
    for (const warning of await neverRuleWarnings(client, from, fallbacks, session.signal)) warn(session, warning);
  }
  if (options.zone === undefined && !isRegionStated) note(session, options.quiet, unstatedRegionNote(isEdge));
  if (movesWithinSeconds === undefined) warn(session, "nginx notices a hung node only if the nodes have TLS");
  if (program !== "gdnsd") note(session, options.quiet, "every node must have the proxy's address in trustedProxies");
}

/** Omits read-only nodes for nginx, which has no active checks. The others avoid them via `/healthz/region`. */
function handleReadOnlyNodes(
  nodes: readonly NodeAddress[],
  program: BalancerProgram,
  session: Session,
): readonly NodeAddress[] {
  const writable = nodes.filter(({ readOnly }) => readOnly !== true);
  if (writable.length === 0 || writable.length === nodes.length) return nodes;
  const names = nodes.filter((node) => !writable.includes(node)).map(({ node }) => node);
  const effect = program === "nginx" ? "left out" : "given clients only while no other node takes pushes";
  warn(session, `read-only, and so ${effect}: ${names.join(", ")}`);
  return program === "nginx" ? writable : nodes;
}

function checkOptionsFor(program: BalancerProgram, options: BalancerOptions): void {
  const { cert, registryCa, addresses, clients, checkPort, zone } = options;
  if (program !== "nginx" && addresses === true) {
    throw usageError(
      "only nginx takes --addresses",
      "HAProxy starts without a name's address, and gdnsd has addresses",
    );
  }
  if (program === "gdnsd" && (cert ?? registryCa) !== undefined) {
    throw usageError("gdnsd takes neither --cert nor --registry-ca", "its clients connect to the nodes themselves");
  }
  if (program === "nginx" && checkPort !== undefined) {
    throw usageError("nginx takes no --check-port", "it has no health checks; HAProxy and gdnsd do");
  }
  if (program !== "gdnsd" && (clients ?? zone) !== undefined) {
    throw usageError("only gdnsd takes --clients and --zone", "a proxy serves the clients of --region");
  }
}

function sharedUrlOf({ shared, node }: ClusterJson): URL {
  if (shared !== undefined) return new URL(shared);
  throw usageError(`${node} has no shared name`, "set advertise.shared at every node, or give --shared URL");
}

/** Removes duplicates, as a region's nodes may share a load balancer. @throws {CliError} for an unusable address. */
function distinctAddresses(nodes: readonly NodeAddress[], shared: URL): readonly NodeAddress[] {
  return [...Map.groupBy(nodes, ({ url }) => url.origin).values()].flatMap((sameOrigin) => {
    const names = sameOrigin.map(({ node }) => node).join(", ");
    const hint = "set advertise.registry to an address of the node or its region, and advertise.shared to the one name";
    for (const { url, region } of sameOrigin) {
      if (url.host === shared.host) throw usageError(`the shared name is also the address of ${names}`, hint);
      if (region !== sameOrigin[0]?.region) {
        throw usageError(`${names} are in different regions, but all at ${url.origin}`, hint);
      }
      if (parseHostPort(hostPortOf(url)) === undefined) {
        throw usageError(`${url.host} of ${names} is not a host name`, hint);
      }
    }
    return sameOrigin.slice(0, 1);
  });
}

async function proxyFile(
  program: "haproxy" | "nginx",
  { shared, region, isRegionStated, nodesFrom, chain }: ClientView,
  options: BalancerOptions,
  session: Session,
): Promise<GeneratedFile> {
  const { listen = String(portOf(shared)), cert = CERT_PATH, checkPort } = options;
  const caPath = options.registryCa ?? (await defaultRegistryCa(chain, session)) ?? SYSTEM_CA_PATH;
  const all = nodesFrom(region);
  const proxyOf = (nodes: readonly NodeAddress[]): Proxy => {
    const list = backendListOf(program, region, nodes, options);
    return { shared, nodes, listen, certPath: cert, caPath, list, clientRegion: isRegionStated ? region : undefined };
  };
  if (program === "haproxy") {
    if (checkPort === undefined) {
      note(session, options.quiet, `with --check-port ${OPS_PORT}, HAProxy leaves a hung node sooner`);
    }
    return { ...haproxy({ ...proxyOf(all), checkPort, inDns: await findNodesInDns(all, session) }), nodes: all };
  }
  expectUniformTls(all);
  note(session, options.quiet, `for rollouts, nginx.conf needs: ${NGINX_EVENTS}`);
  if (options.addresses !== true) {
    const nodes = await keepResolvable(all, session);
    return { ...nginx(proxyOf(nodes)), nodes };
  }
  const nodes = await withAddresses(all, session);
  return { ...nginx({ ...proxyOf(nodes), nodes: nodes.map(withSingleAddress) }), nodes };
}

/** Keeps one IP address per node, because nginx would send more traffic to a node with several. */
function withSingleAddress({ addresses, ...node }: ResolvedNode): NodeAddress {
  const host = addresses.find(isIPv4) ?? addresses[0] ?? "";
  return { ...node, url: new URL(`${node.url.protocol}//${formatHostPort({ host, port: portOf(node.url) })}`) };
}

async function dnsFile(
  { shared, region, nodesFrom }: ClientView,
  options: BalancerOptions,
  session: Session,
): Promise<GeneratedFile> {
  const name = expectHostName(shared);
  const { clients = [], listen, checkPort = isTls(shared) ? OPS_PORT : portOf(shared) } = options;
  const all = [...new Set([region, ...clients.map((client) => client.region)].flatMap(nodesFrom))];
  const mismatched = all.find(({ url }) => url.protocol !== shared.protocol || url.port !== shared.port);
  if (mismatched !== undefined) {
    const hint = "DNS changes only the address: give the nodes the scheme and port of the name, or use a proxy";
    throw usageError(`clients type ${shared.origin}, but ${mismatched.node} is at ${mismatched.url.origin}`, hint);
  }
  if (options.zone !== undefined) return { ...gdnsdZone(name, options.zone), nodes: all };
  const nodes = await withAddresses(all, session);
  const listed = new Set(regionsOf(nodes));
  const regionsFrom = (from: string): readonly string[] => {
    const regions = regionsOf(nodesFrom(from)).filter((one) => listed.has(one));
    if (regions.length > 0) return regions;
    throw usageError(`no node that the clients of ${from} may use resolves here`, "allow more with --regions");
  };
  const defaultRoute = { region, subnet: "::/0" };
  const subnets = new Map([defaultRoute, ...clients].map((client) => [client.subnet, regionsFrom(client.region)]));
  if (clients.length === 0) warn(session, `without --clients, everybody is sent to ${region} while it is green`);
  return {
    ...gdnsd({ name, nodes, subnets, checkPort, listen, list: backendListOf("gdnsd", region, nodes, options) }),
    nodes,
  };
}

function backendListOf(
  program: BalancerProgram,
  region: string,
  nodes: readonly NodeAddress[],
  options: BalancerOptions,
): string {
  const { regions: fallbacks, clients = [] } = options;
  const regions = fallbacks && new Set([region, ...fallbacks, ...clients.map((client) => client.region)]);
  const addresses = nodes.map(({ url }) => addressHash(url));
  return formatBackendList({ program, region, regions: [...(regions ?? [])], addresses });
}

function regionsOf(nodes: readonly NodeAddress[]): readonly string[] {
  return [...new Set(nodes.map(({ region }) => region))];
}

function parseShared(text: string): URL {
  const url = URL.parse(text);
  const isOrigin = url !== null && /^https?:$/.test(url.protocol) && url.href === `${url.origin}/`;
  if (isOrigin && parseHostPort(hostPortOf(url)) !== undefined) return url;
  throw new InvalidArgumentError("Write a URL without a path, such as https://registry.example.com.");
}

function parseListen(text: string): string {
  if ((parseHostPort(text)?.port ?? 0) > 0) return text;
  throw new InvalidArgumentError("Write HOST:PORT, such as 10.0.0.5:443.");
}

function parsePort(text: string): number {
  const port = parseHostPort(`host:${text}`)?.port ?? 0;
  if (port > 0) return port;
  throw new InvalidArgumentError("Write a port from 1 to 65535.");
}

/** Rejects characters that HAProxy or nginx would interpret inside a quoted string. */
function parsePath(text: string): string {
  if (/^\/[^"$\\\p{Cc}]*$/u.test(text)) return text;
  throw new InvalidArgumentError("Write an absolute path on the proxy's machine, without \", $ or \\.");
}

function parseClients(list: string, earlier: readonly ClientSubnet[] = []): readonly ClientSubnet[] {
  const clients = [...earlier];
  for (const text of list.split(",")) {
    const [, region = "", cidr = ""] = /^([^=]+)=(.*)$/.exec(text) ?? [];
    const parsed = parseSubnet(cidr);
    if (parsed === undefined) throw new InvalidArgumentError("Write REGION=SUBNET, such as eu=10.1.0.0/16.");
    const subnet = `${parsed.address}/${parsed.prefix}`;
    if (clients.some((other) => other.subnet === subnet)) throw new InvalidArgumentError(`${subnet} is given twice.`);
    clients.push({ region, subnet });
  }
  return clients;
}

function parseNameServers(list: string): readonly string[] {
  const names = list.split(",").map((name) => name.replace(/\.$/, ""));
  if (names.every((name) => /[a-z]$/i.test(name) && parseHostPort(`${name}:53`) !== undefined)) return names;
  throw new InvalidArgumentError("Write host names, such as ns1.example.com,ns2.example.com.");
}
