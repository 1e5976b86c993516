/** `/healthz/region` of real nodes, as balancers, their clients and strangers meet it. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";
import { RawConnection } from "../../support/clients/raw-http.ts";
import { eventually } from "../../support/eventually.ts";
import { requestWith, TestAuthority } from "../../support/fixtures/certificates.ts";
import { EMPTY, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { type ConfiguredNode, startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

async function folder(): Promise<string> {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  return path;
}

async function answerOf(url: string): Promise<string> {
  const response = await fetch(url);
  return `${response.status} ${await response.text()}`;
}

test("the registry port answers /healthz/region with any Host or none, and logs it only at debug", async () => {
  const levels = new Set<string>();
  await using node = await startConfiguredNode(
    { data: await folder(), mirrorHosts: ["mirror.test"] },
    (level, event) => {
      if (event === "request") levels.add(level);
    },
  );
  const heads = [
    "GET /healthz/region HTTP/1.0\r\n\r\n",
    "GET /healthz/region HTTP/1.1\r\n\r\n",
    "GET /healthz/region HTTP/1.1\r\nHost: mirror.test\r\n\r\n",
    "GET /healthz/region HTTP/1.1\r\nHost: any.test\r\nAuthorization: Basic Og==\r\n\r\n",
  ];

  for (const head of heads) {
    using connection = await RawConnection.open(node.client.port);
    await connection.write(head);
    const { status, body } = await connection.reply();

    expect([head, status, body.toString()]).toEqual([head, 200, "ok\n"]);
  }
  await expect.poll(() => [...levels]).toEqual(["debug"]);
});

test("only the ops port says why a node with accounts is red", async () => {
  const path = await folder();
  const adminPasswordFile = join(path, "password");
  await writeFile(adminPasswordFile, "correct horse battery");
  const { peers } = await (await TestAuthority.create(path)).configure("eu-1");
  const absent = `127.0.0.1:${await reservedPort()}`;
  const keys = { data: join(path, "data"), peers, auth: { adminPasswordFile }, join: [absent] };
  await using node = await startConfiguredNode(keys);

  expect(await answerOf(`http://${node.registry}/healthz/region?verbose`)).toBe("503 not ready\n");
  expect(await answerOf(`http://${node.registry}/readyz?verbose`)).toBe("200 ok\n");
  expect(await answerOf(`http://${node.ops}/healthz/region`)).toContain(`it waits for ${absent}`);
});

test("a new node that reaches nobody in its join list is red, and answers 503 instead of what it cannot know", async () => {
  const absent = `127.0.0.1:${await reservedPort()}`;
  await using node = await startConfiguredNode({ data: await folder(), join: [absent] });
  const { client } = node;

  const replies = await Promise.all([
    client.getManifest("app", "v1"),
    client.getBlob("app", EMPTY.digest),
    client.get("/v2/app/tags/list"),
    client.get(`/v2/app/referrers/${EMPTY.digest}`),
    client.get("/v2/_catalog"),
    client.post("/v2/app/blobs/uploads/"),
    client.putManifest("app", "v1", image({})),
    client.delete("/v2/app/manifests/v1"),
    client.get("/api/v1/policies"),
  ]);

  expect(replies.map(({ status }) => status)).toEqual(replies.map(() => 503));
  expect(replies[0].body.toString()).toContain(`it is new, and waits for ${absent}`);
  expect(await answerOf(`http://${node.registry}/healthz/region`)).toBe("503 not ready\n");
  expect(await answerOf(`http://${node.registry}/readyz`)).toBe("200 ok\n");
  expect(await answerOf(`http://${node.registry}/api/v1/cluster`)).toContain('"writeRefusal":"it is new');
});

async function startNeighbour({ peer }: ConfiguredNode, keys: object = {}): Promise<ConfiguredNode> {
  const node = await startConfiguredNode({ node: "us-1", region: "us", data: await folder(), join: [peer], ...keys });
  await eventually(async () => (await fetch(`http://${node.ops}/healthz/serving`)).ok);
  return node;
}

test("the first upload that a new node decides on meets the cluster's policy", async () => {
  await using eu = await startConfiguredNode({ data: await folder() });
  const text = "replication: [{ match: app, regions: { us: never } }]";
  const headers = { "content-type": "application/json" };
  await fetch(`http://${eu.registry}/api/v1/policies`, { method: "PUT", headers, body: JSON.stringify({ text }) });

  await using us = await startConfiguredNode({ node: "us-1", region: "us", data: await folder(), join: [eu.peer] });

  const statuses: number[] = [];
  await eventually(async () => {
    statuses.push((await us.client.post("/v2/app/blobs/uploads/")).status);
    return statuses.at(-1) !== 503;
  });
  expect(statuses.at(-1)).toBe(403);
});

test("a node whose certificate has expired is red beside a neighbour", async () => {
  const authority = await TestAuthority.create(await folder());
  const { tls } = await authority.configure("us-1", -0.5);
  await using eu = await startConfiguredNode({ data: await folder() });
  await using us = await startNeighbour(eu, { tls });

  await expect(requestWith({ ca: authority.ca }, `https://${us.registry}/v2/`)).rejects.toThrow("expired");
  await expect.poll(async () => await answerOf(`http://${us.ops}/healthz/region`)).toMatch(/^503 .*has expired at/);
});

test("a drained node is red, and goes on with an upload whose requests come through its neighbour", async () => {
  await using eu = await startConfiguredNode({ data: await folder() });
  await using us = await startNeighbour(eu);
  const content = layer("drained", 100_000);
  const location = await us.client.startUpload("app");

  expect((await type(["members", "drain", "us-1", "--server", eu.registry])).exitCode).toBe(0);

  expect(await answerOf(`http://${us.registry}/healthz/region`)).toBe("503 not ready\n");
  expect((await eu.client.sendChunk(location, 0, content.bytes)).status).toBe(202);
  expect((await eu.client.finishUpload(location, content.digest)).status).toBe(201);
  await eu.client.pushManifest("app", "v1", image({ layers: [content] }), [EMPTY]);
  expect((await us.client.getManifest("app", "v1")).status).toBe(200);
});

test("a node that a balancer polls turns red at a stop, and serves on until the balancer can have seen that", async () => {
  await using eu = await startConfiguredNode({ data: await folder() });
  await using us = await startNeighbour(eu, { shutdownGrace: "12s" });
  const poll = async (): Promise<string> => await answerOf(`http://${us.registry}/healthz/region`);
  await poll();
  const firstMs = performance.now();
  await eventually(async () => performance.now() - firstMs > 1_000 && (await poll()) === "200 ok\n");

  const stopped = us.stop();

  await expect.poll(poll).toBe("503 not ready\n");
  expect(await answerOf(`http://${us.registry}/v2/`)).toBe("200 {}");
  await stopped;
});

test("a red node closes its connections, so that their clients look the name up again", async () => {
  await using node = await startConfiguredNode({ data: await folder() });
  const connectionAfter = async (action: string): Promise<unknown> => {
    await type(["members", action, "eu-1", "--server", `http://${node.registry}`]);
    await answerOf(`http://${node.ops}/healthz/region`);
    return (await fetch(`http://${node.registry}/v2/`)).headers.get("connection");
  };

  expect([await connectionAfter("drain"), await connectionAfter("undrain")]).toEqual(["close", "keep-alive"]);
});

test.for([
  { from: "a stranger", port: "registry", how: "header", trustedProxies: [], isBelieved: false },
  {
    from: "a stranger behind a proxy",
    port: "registry",
    how: "query",
    trustedProxies: ["127.0.0.1"],
    isBelieved: false,
  },
  { from: "a trusted proxy", port: "registry", how: "header", trustedProxies: ["127.0.0.1"], isBelieved: true },
  { from: "a DNS server", port: "ops", how: "query", trustedProxies: [], isBelieved: true },
] as const)("with accounts, a front's list from $from is believed: $isBelieved", async (sender) => {
  const path = await folder();
  const adminPasswordFile = join(path, "password");
  await writeFile(adminPasswordFile, "correct horse battery");
  const { trustedProxies } = sender;
  await using node = await startConfiguredNode({
    data: join(path, "data"),
    auth: { adminPasswordFile },
    trustedProxies,
  });
  const list = "haproxy.eu..00000000";
  const [query, headers] = sender.how === "query" ? [`?front=${list}`, {}] : ["", { "meridian-front": list }];

  await fetch(`http://${node[sender.port]}/healthz/region${query}`, { headers });

  const authorization = `Basic ${btoa("admin:correct horse battery")}`;
  const cluster = await fetch(`http://${node.registry}/api/v1/cluster`, { headers: { authorization } });
  expect([cluster.status, (await cluster.text()).includes('"unlisted"')]).toEqual([200, sender.isBelieved]);
});
