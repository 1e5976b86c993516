/** Real nodes at the sites of a link, with mutual TLS between them. By default clients use plain HTTP. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { anyPorts } from "../../../cluster-sim/lab/free-ports.ts";
import { isMeshedWithin } from "../../../cluster-sim/lab/mesh.ts";
import { NodeProcess } from "../../../cluster-sim/lab/node-process.ts";
import { nodesCalled } from "../../../cluster-sim/lab/topology.ts";
import { isPeerAddress } from "../../../shared/config/sections/join.ts";
import { invariant } from "../../../shared/invariant.ts";
import { PROJECT } from "../deploy/programs.ts";
import { WAIT_MS_MAX } from "../eventually.ts";
import { TestAuthority } from "../fixtures/certificates.ts";
import { type Ingress, startIngress } from "./ingress.ts";
import type { Site, WanLink } from "./wan-link.ts";

const MERIDIAN = join(PROJECT, "nodes/cli/meridian");

type NodePlan = {
  readonly name: string;
  readonly region: string;
  readonly site: Site;
  /** The `meridian` of another release. */
  readonly program?: string | undefined;
  /** Whether the other site reaches it by a tunnel through nginx, instead of at its peer port. */
  readonly hasTunnel?: boolean;
  /** Whether its clients use TLS. */
  readonly hasTls?: boolean;
  /** Further keys of its configuration. */
  readonly keys?: object | undefined;
};

/** The listeners are `host:port`. */
type LinkedNode = Readonly<Record<"name" | "region" | "registry" | "peer" | "ops", string>> & {
  readonly pid: number;
  readonly ingress: Ingress | undefined;
};

export type LinkedNodes = AsyncDisposable & {
  readonly authority: TestAuthority;
  readonly nodes: readonly LinkedNode[];
  /** Returns the node with this name, or the first of this region. */
  readonly node: (name: string) => LinkedNode;
};

/** Resolves when the nodes reach each other. Their data and logs are in `folder`. */
export async function startLinkedNodes(
  link: WanLink,
  folder: string,
  plans: readonly NodePlan[],
): Promise<LinkedNodes> {
  const authority = await TestAuthority.create(folder, [link.source.host, link.target.host]);
  await using starting = new AsyncDisposableStack();
  const { registries, peers, ops, reservation } = await anyPorts(plans.length);
  starting.use(reservation);
  const placed = await Array.fromAsync(plans, async (plan, index) => {
    const at = (ports: readonly number[]): string => `${plan.site.host}:${ports[index]}`;
    const listen = { registry: at(registries), peer: at(peers), ops: at(ops) };
    const { name, site, hasTunnel = false } = plan;
    if (!hasTunnel) return { ...plan, listen, ingress: undefined, exposed: await link.expose(site, peers[index] ?? 0) };
    const own = { site, registry: listen.registry, folder: join(folder, `${name}-ingress`) };
    const ingress = starting.use(await startIngress(link, { ...own, tls: await authority.issue("ingress") }));
    return { ...plan, listen, ingress, exposed: ingress.url };
  });

  const configured = await Array.fromAsync(placed, async (plan) => {
    const { name, region, site, program = MERIDIAN, hasTls = false, keys, listen, ingress } = plan;
    const routes = placed
      .filter((other) => other.name !== name)
      .map((other) => [other.name, other.site === site ? other.listen.peer : other.exposed] as const);
    const data = join(folder, name);
    const certificates = await authority.configure(name);
    const config = {
      node: name,
      region,
      cluster: "lab",
      data,
      listen,
      insecure: true,
      join: routes.map(([, address]) => address),
      routes: routes.filter(([, address]) => isPeerAddress(address)).map((pair) => pair.join("=")),
      ...(hasTls && { tls: certificates.tls }),
      peers: { ...certificates.peers, ...(ingress && { tunnel: true }) },
      ...(ingress && { advertise: { registry: ingress.url } }),
      log: { level: "error" },
      ...keys,
    };
    const files = { config: `${data}.yaml`, log: `${data}.log`, fullDiskMarker: `${data}.full` };
    await writeFile(files.config, JSON.stringify(config));
    const child = new NodeProcess(name, files, listen.ops, [...site.prefix, program]);
    return { name, region, ...listen, ingress, child };
  });
  starting.defer(async () => {
    await Promise.all(configured.map(async ({ child }) => await child.stop()));
  });
  const nodes = await Promise.all(
    configured.map(async ({ child, ...node }) => {
      await child.start();
      invariant(child.pid !== undefined, "a node that has started runs");
      return { ...node, pid: child.pid };
    }),
  );
  if (!(await isMeshedWithin(nodes, WAIT_MS_MAX))) throw new Error("the nodes do not reach each other");
  return Object.assign(starting.move(), { authority, nodes, node: (name: string) => nodesCalled(name, nodes)[0] });
}
