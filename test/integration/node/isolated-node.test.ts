/** The question of an isolated node, over real sockets. Its rules are in `simulation/membership/isolated-node`. */
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { createServer, type RequestListener } from "node:http";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { askRegistry } from "../../../nodes/platform/outbound/ask-registry.ts";
import { eventually } from "../../support/eventually.ts";
import { requestWith, TestAuthority } from "../../support/fixtures/certificates.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { type ConfiguredNode, startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

async function checkOf({ ops }: ConfiguredNode, path: string): Promise<string> {
  const response = await fetch(`http://${ops}${path}`);
  return `${response.status} ${await response.text()}`;
}

test("a node that restarts with an expired peer certificate is red beside a healthy one, with TLS and accounts", async () => {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  const adminPasswordFile = join(path, "password");
  await writeFile(adminPasswordFile, "correct horse battery");
  const authority = await TestAuthority.create(path);
  const start = async (node: string, seeds: readonly string[], days = 1): Promise<ConfiguredNode> => {
    const place = { node, region: node.slice(0, 2), data: join(path, node), join: seeds };
    return await startConfiguredNode({
      ...place,
      ...(await authority.configure(node, days)),
      auth: { adminPasswordFile },
    });
  };
  await using eu = await start("eu-1", []);
  await using healthy = await start("us-1", [eu.peer]);
  const answer = async () => await requestWith({ ca: authority.ca }, `https://${healthy.registry}/healthz/peers`);
  await eventually(async () => (await answer()).body.toString() === "true\n");
  await using before = await start("us-2", [healthy.peer]);
  await eventually(async () => (await checkOf(before, "/healthz/serving")) === "200 ok\n");
  await before.stop();

  await using isolated = await start("us-2", [healthy.peer], -0.5);

  await eventually(async () => (await checkOf(isolated, "/healthz/region")).includes("isolation"));
  const red = /^503 .*isolation: it reaches no member, but us-1 does/s;
  expect(await checkOf(isolated, "/healthz/region")).toMatch(red);
  expect(await checkOf(isolated, "/healthz/serving")).toMatch(red);
  expect([await checkOf(isolated, "/readyz"), await checkOf(healthy, "/healthz/region")]).toEqual([
    "200 ok\n",
    "200 ok\n",
  ]);
});

const NODE = { "Meridian-Node": "us-1", "Meridian-Region": "us" };
const YES = { ...NODE, "Meridian-Reaches-Member": "true" };

test.each<[string, RequestListener, unknown]>([
  ["a yes", (_, reply) => reply.writeHead(200, YES).end(), { node: "us-1", region: "us", reachesMember: true }],
  ["a node's refusal", (_, reply) => reply.writeHead(404, NODE).end(), undefined],
  ["a proxy's own page", (_, reply) => reply.end("true\n"), undefined],
  ["a redirect", (_, reply) => reply.writeHead(302, { ...YES, Location: "/" }).end(), undefined],
  ["a name that no node has", (_, reply) => reply.writeHead(200, { ...YES, "Meridian-Node": "<b>" }).end(), undefined],
  ["a broken connection", ({ socket }) => socket.destroy(), undefined],
])("the question has no credentials, and understands %s", async (_, listener, expected) => {
  const port = await reservedPort();
  await using server = createServer(listener).listen(port, "127.0.0.1");
  await once(server, "listening");
  const received: unknown[] = [];
  server.on("request", ({ url, headers }) => received.push(url, ...Object.keys(headers).toSorted()));

  const answer = await askRegistry(`http://user:secret@127.0.0.1:${port}`, new AbortController().signal);

  expect([answer, received]).toEqual([expected, ["/healthz/peers", "connection", "host", "user-agent"]]);
});

test("the question to a server that hangs ends with its signal, and closes its connection", async () => {
  const port = await reservedPort();
  const limit = new AbortController();
  await using server = createServer(() => limit.abort()).listen(port, "127.0.0.1");
  await once(server, "listening");

  expect(await askRegistry(`http://127.0.0.1:${port}`, limit.signal)).toBeUndefined();
});
