/** Peers behind load balancers and DNS names, on real sockets. Names are answered by the tests. */
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { pipeline } from "node:stream";
import { describe, expect, test } from "vitest";
import { anyPorts } from "../../../cluster-sim/lab/free-ports.ts";
import { HostResolver } from "../../../nodes/rpc/client/host-resolver.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { config, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { calls, collect, failureOf, LAYER, NEVER, nodeInfo, Rpc } from "../../support/fixtures/rpc-fixture.ts";
import { TestNode } from "../../support/test-node.ts";

const HOST = "127.0.0.1";
const LOOPBACK = [{ address: HOST, family: 4 }];

async function roundRobin(port: number, backends: readonly number[]): Promise<Disposable> {
  let accepted = 0;
  const server = createServer((socket) => {
    pipeline(socket, connect(backends[accepted % backends.length] ?? 0, HOST), socket, () => undefined);
    accepted += 1;
  });
  await once(server.listen(port, HOST), "listening");
  return { [Symbol.dispose]: () => void server.close() };
}

test("nodes whose only seed is a round-robin proxy meet, and read layers from the node that has them", async () => {
  const { registries, peers, control } = await anyPorts(3);
  using _ = await roundRobin(control, peers);
  const start = async (region: string, index: number): Promise<TestNode> => {
    const ports = { registry: registries[index] ?? 0, peer: peers[index] ?? 0 };
    return await TestNode.start({ cluster: "proxied", region, ports, join: [`${HOST}:${control}`] });
  };
  await using eu = await start("eu", 0);
  await using us = await start("us", 1);
  await using ap = await start("ap", 2);
  const direct = peers.map((port): unknown =>
    expect.objectContaining({ address: `${HOST}:${port}`, reachability: "reachable" }),
  );
  for (const { client } of [eu, us, ap]) {
    const cluster = async (): Promise<unknown> => jsonOf(await client.get("/api/v1/cluster"));
    await expect.poll(cluster, { timeout: 20_000 }).toMatchObject({ members: expect.arrayContaining(direct) });
  }

  const [settings, bytes] = [config("proxied"), layer("proxied", 100_000)];
  for (const blob of [settings, bytes]) await eu.client.pushBlob("app", blob.bytes);
  await eu.client.putManifest("app", "v1", image({ config: settings, layers: [bytes] }));

  for (const { client } of [us, ap]) {
    expect((await client.getManifest("app", "v1")).status).toBe(200);
    expect((await client.getBlob("app", bytes.digest)).body.equals(bytes.bytes)).toBe(true);
  }
});

test("a node refuses a read that is meant for the node that answered the greeting", async () => {
  await using rpc = new Rpc();
  const { address } = await rpc.serve(calls({ handshake: async () => nodeInfo("ap-1") }));
  const link = rpc.dial(address);
  await link.handshake(nodeInfo("us-1"), NEVER);

  expect(await failureOf(collect(link.readBlob(LAYER, 0, NEVER)))).toMatchObject({
    kind: "unreachable",
    message: expect.stringContaining("a call for ap-1 has reached eu-1"),
  });
});

describe("host names", () => {
  test("that are slow to fail take one lookup each, and from then on one together", async () => {
    const running: string[] = [];
    let timeout = Promise.withResolvers<never>();
    const resolver = new HostResolver(async (host) => {
      if (host === "good.test") return LOOPBACK;
      running.push(host);
      return await timeout.promise;
    });
    const names = ["a.test:1", "b.test:1", "c.test:1"];
    const dialAll = async (): Promise<unknown> =>
      await Promise.all(names.map(async (name) => await resolver.resolveAll(name)));

    expect([await dialAll(), await dialAll()].flat(2)).toEqual([]);
    expect(running.splice(0)).toEqual(["a.test", "b.test", "c.test"]);

    timeout.reject(new Error("EAI_AGAIN"));
    timeout = Promise.withResolvers<never>();
    await dialAll();
    const retried = dialAll();
    expect(await resolver.resolveOne("good.test:1")).toBe(`${HOST}:1`);
    expect(running).toEqual(["a.test"]);
    await retried;
  });

  test.each([
    { code: "EAI_AGAIN", kept: [`${HOST}:1`] },
    { code: "ENOTFOUND", kept: [] },
  ])("keep their addresses while DNS is down, but not once they are deleted: $code", async ({ code, kept }) => {
    const answers = [LOOPBACK];
    const resolver = new HostResolver(
      async () => answers.pop() ?? (await Promise.reject(Object.assign(new Error(code), { code }))),
    );
    await resolver.resolveAll("peer.test:1");

    expect(await resolver.resolveAll("peer.test:1")).toEqual(kept);
  });

  test("with several addresses are dialled at one that accepts connections", async () => {
    await using rpc = new Rpc();
    const { address } = await rpc.serve(calls());
    const resolver = new HostResolver(async () => [{ address: "127.0.0.2", family: 4 }, ...LOOPBACK]);

    expect(await resolver.resolveOne(address.replace(HOST, "peer.test"))).toBe(address);
  });
});
