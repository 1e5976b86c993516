/**
 * Starts nodes that other regions reach only by tunnels or spare connections. A node that is alone in its region
 * advertises a peer address that nothing listens on, so a direct connection fails.
 */
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { splice } from "../../../nodes/rpc/tunnel/splice.ts";
import type { ClusterJson } from "../../../shared/api/cluster.ts";
import { type Typed, type } from "../../support/clients/cli-session.ts";
import { requestWith, TestAuthority, type TlsReply } from "../../support/fixtures/certificates.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { type ConfiguredNode, startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

export type RegionNode = ConfiguredNode & { readonly url: string; readonly logs: string[] };

type NodeOptions = {
  readonly peers?: object;
  readonly join?: readonly string[];
  /** The region's URL, if it has several nodes. They then advertise their real peer addresses. */
  readonly regionUrl?: string;
  readonly port?: number;
  readonly [key: string]: unknown;
};

type Regions = AsyncDisposable & {
  readonly folder: { readonly path: string };
  readonly authority: TestAuthority;
  readonly start: (node: string, options?: NodeOptions) => Promise<RegionNode>;
  readonly meridian: (...words: readonly string[]) => Promise<Typed>;
  readonly request: (url: string, options?: Parameters<typeof requestWith>[2]) => Promise<TlsReply>;
  /** Returns the names of the other nodes that `from` reaches over their own links. */
  readonly reached: (from: RegionNode) => Promise<string[]>;
};

type Balancer = AsyncDisposable & { readonly url: string; readonly setBlocked: (isBlocked: boolean) => void };

export async function openRegions(): Promise<Regions> {
  const folder = await temporaryFolder();
  const authority = await TestAuthority.create(folder.path);
  const running = new AsyncDisposableStack();
  running.defer(folder.remove);
  const closedPorts = new Map<string, number>();

  const start = async (node: string, { peers, regionUrl, port, ...keys }: NodeOptions = {}): Promise<RegionNode> => {
    const registry = `127.0.0.1:${port ?? (await reservedPort())}`;
    const url = `https://${registry}`;
    const closedPort = closedPorts.getOrInsert(node, await reservedPort());
    const certified = await authority.configure(node);
    const logs: string[] = [];
    const started = await startConfiguredNode(
      {
        node,
        region: node.split("-")[0],
        data: join(folder.path, node),
        listen: { registry, peer: "127.0.0.1:0", ops: "127.0.0.1:0" },
        advertise:
          regionUrl === undefined ? { registry: url, peer: `127.0.0.1:${closedPort}` } : { registry: regionUrl },
        tls: certified.tls,
        peers: { ...certified.peers, ...peers },
        ...keys,
      },
      (_level, message, fields) => void logs.push(`${message} ${JSON.stringify(fields)}`),
    );
    return { ...running.use(started), url, logs };
  };
  const meridian = async (...words: readonly string[]) =>
    await type(words, { environment: { MERIDIAN_CA_FILE: join(folder.path, "ca.crt") } });
  const request = async (url: string, options?: Parameters<typeof requestWith>[2]) =>
    await requestWith({ ca: authority.ca }, url, options);
  const reached = async (from: RegionNode): Promise<string[]> => {
    const { members }: ClusterJson = JSON.parse(String((await request(`${from.url}/api/v1/cluster`)).body));
    return members
      .flatMap(({ self, node, reachability }) => (!self && reachability === "reachable" ? (node ?? []) : []))
      .toSorted();
  };
  return {
    folder,
    authority,
    start,
    meridian,
    request,
    reached,
    [Symbol.asyncDispose]: async () => await running.disposeAsync(),
  };
}

/** A TCP load balancer that takes turns among `ports`, and checks no health. */
export async function startBalancer(ports: readonly number[]): Promise<Balancer> {
  const open = new Set<Socket>();
  let turn = 0;
  let isBlocked = false;
  const server = createServer({ noDelay: true }, (client) => {
    if (isBlocked) return void client.destroy();
    open.add(client.once("close", () => open.delete(client)));
    turn += 1;
    splice(client, connect({ host: "127.0.0.1", port: ports[turn % ports.length] ?? 0, noDelay: true }));
  });
  const port = await reservedPort();
  await once(server.listen(port, "127.0.0.1"), "listening");
  const setBlocked = (blocked: boolean): void => {
    isBlocked = blocked;
    if (blocked) for (const client of open) client.destroy();
  };
  return {
    url: `https://127.0.0.1:${port}`,
    setBlocked,
    [Symbol.asyncDispose]: async () => {
      setBlocked(true);
      await once(server.close(), "close");
    },
  };
}
