/** Resolves node host names for a load balancer's configuration. One unresolvable name must not break the others. */
import { lookup, Resolver } from "node:dns/promises";
import { isIP } from "node:net";
import { hostnameOf, isLoopbackHost } from "../../../../shared/host-port.ts";
import { usageError } from "../../terminal/cli-error.ts";
import { warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import type { NodeAddress } from "../nearest-nodes.ts";

const DNS_TIMEOUT_MS = 2_000;
const HINT = "run this where the nodes' names resolve as they do for the clients of the load balancer or DNS";

export type ResolvedNode = NodeAddress & { readonly addresses: readonly string[] };

/**
 * Returns the nodes whose names HAProxy can resolve at run time. It then uses only DNS, and would drop a node that this
 * machine resolves through /etc/hosts or a search domain.
 */
export async function findNodesInDns(nodes: readonly NodeAddress[], session: Session): Promise<ReadonlySet<string>> {
  const named = nodes.filter(({ url }) => isIP(hostnameOf(url)) === 0 && !isLoopbackHost(hostnameOf(url)));
  const found = await Promise.all(
    named.map(async (node) => {
      const [{ addresses }, dnsAddresses] = await Promise.all([resolve(node), queryDns(node.url.hostname)]);
      if (addresses.length > 0) return addresses.some((address) => dnsAddresses.includes(address)) ? [node.node] : [];
      const advice = "if the proxy has it only in /etc/hosts or a search domain, run this command there";
      warn(session, `${unresolvedText(node)}, so HAProxy will keep asking DNS for it; ${advice}`);
      return [node.node];
    }),
  );
  return new Set(found.flat());
}

/** Omits unresolvable names, which stop nginx from starting. If none resolves, nginx must be on another network. */
export async function keepResolvable(nodes: readonly NodeAddress[], session: Session): Promise<readonly NodeAddress[]> {
  const resolved = await Promise.all(nodes.map(resolve));
  if (resolved.some(hasAddress)) return withoutUnresolved(resolved, session);
  warn(session, "no node's name resolves here; nginx starts only where all of them do");
  return nodes;
}

/** Resolves the nodes to IP addresses. @throws {CliError} if none resolves, or a name resolves to loopback. */
export async function withAddresses(nodes: readonly NodeAddress[], session: Session): Promise<readonly ResolvedNode[]> {
  const resolved = await Promise.all(nodes.map(resolve));
  if (!resolved.some(hasAddress)) throw usageError(`cannot look up ${nodes.map(({ node }) => node).join(", ")}`, HINT);
  for (const { url, addresses } of resolved) {
    if (isLoopbackAlias(url, addresses)) {
      throw usageError(`${hostnameOf(url)} is a loopback address here`, HINT);
    }
  }
  return withoutUnresolved(resolved, session);
}

function withoutUnresolved(nodes: readonly ResolvedNode[], session: Session): readonly ResolvedNode[] {
  for (const node of nodes.filter((one) => !hasAddress(one))) {
    warn(session, `${unresolvedText(node)}, so it is left out; write the file again when it does`);
  }
  return nodes.filter(hasAddress);
}

function hasAddress({ addresses }: ResolvedNode): boolean {
  return addresses.length > 0;
}

function unresolvedText({ node, url }: NodeAddress): string {
  return `${url.hostname} of ${node} does not resolve here`;
}

async function resolve(node: NodeAddress): Promise<ResolvedNode> {
  const found = await lookup(hostnameOf(node.url), { all: true }).catch(() => []);
  const addresses = found.map(({ address }) => address);
  const inDns = isLoopbackAlias(node.url, addresses) ? await queryDns(node.url.hostname) : [];
  return { ...node, addresses: inDns.length > 0 ? inDns : addresses };
}

/** A machine's /etc/hosts often gives its own name a loopback address, which is of no use to other machines. */
function isLoopbackAlias(url: URL, addresses: readonly string[]): boolean {
  return !isLoopbackHost(hostnameOf(url)) && addresses.some(isLoopbackHost);
}

async function queryDns(name: string): Promise<readonly string[]> {
  const resolver = new Resolver({ timeout: DNS_TIMEOUT_MS, tries: 1 });
  const answers = await Promise.allSettled([resolver.resolve4(name), resolver.resolve6(name)]);
  return answers.flatMap((answer) => (answer.status === "fulfilled" ? answer.value : []));
}
