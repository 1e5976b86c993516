/** A region in this process: three nodes behind a load balancer that sends each request to the next of them. */
import { invariant } from "../../shared/invariant.ts";
import { RegistryClient } from "./clients/registry-client.ts";
import { eventually } from "./eventually.ts";
import { startRoundRobin } from "./servers/round-robin.ts";
import { freePorts, HOST, hasReached, TestNode } from "./test-node.ts";

export type TestRegion = AsyncDisposable & {
  /** The first of the nodes. */
  readonly node: TestNode;
  /** Talks to the load balancer. */
  readonly client: RegistryClient;
};

export async function startTestRegion(region: string): Promise<TestRegion> {
  await using resources = new AsyncDisposableStack();
  const allPorts = [await freePorts(), await freePorts(), await freePorts()];
  const join = allPorts.map(({ peer }) => `${HOST}:${peer}`);
  const starting = allPorts.map(async (ports, index) =>
    resources.use(await TestNode.start({ cluster: "balanced", region, node: `${region}-${index + 1}`, ports, join })),
  );
  const nodes = await Promise.all(starting);
  for (const node of nodes) {
    await eventually(async () => await hasReached(node, nodes.length - 1));
    await eventually(async () => (await node.client.get("/healthz/region")).status === 200);
  }

  const balancer = resources.use(await startRoundRobin(nodes.map(({ port }) => `${HOST}:${port}`)));
  const client = new RegistryClient(HOST, Number(new URL(`http://${balancer.address}`).port));
  resources.defer(() => client.close());
  const running = resources.move();
  const [node] = nodes;
  invariant(node !== undefined, "a region has nodes");
  return { node, client, [Symbol.asyncDispose]: async () => await running.disposeAsync() };
}
