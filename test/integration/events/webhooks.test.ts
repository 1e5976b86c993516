/** Webhooks and the event stream of a real process. */
import { createHmac, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { rm, writeFile } from "node:fs/promises";
import { createServer, type IncomingHttpHeaders } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";

import type { EventJson } from "../../../shared/api/events.ts";
import { type } from "../../support/clients/cli-session.ts";
import { EMPTY, image } from "../../support/fixtures/oci-fixtures.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { meridian } from "../../support/torture/harness/store-process.ts";

const IMAGE = image({ config: EMPTY, layers: [] });
const SECRET = "a key for this test";

function isSigned(headers: IncomingHttpHeaders, body: string): boolean {
  const signed = [headers["webhook-id"], headers["webhook-timestamp"], body].join(".");
  const expected = Buffer.from(`v1,${createHmac("sha256", SECRET).update(signed).digest("base64")}`);
  const given = Buffer.from(String(headers["webhook-signature"]));
  return given.length === expected.length && timingSafeEqual(given, expected);
}

/** Accepts signed events while its `status` is 200. With 0 it drops connections. */
async function startReceiver(status: number, location = "") {
  const events: EventJson[] = [];
  const receiver = { status, events, url: "" };
  const server = createServer((request, response) => {
    if (receiver.status === 0) return void request.destroy();
    text(request).then(
      (body) => {
        const event: EventJson = JSON.parse(body);
        if (receiver.status === 200 && isSigned(request.headers, body)) events.push(event);
        response.writeHead(receiver.status, { location, connection: "close" }).end();
      },
      () => response.destroy(),
    );
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const address = server.address();
  receiver.url = `http://127.0.0.1:${typeof address === "object" ? address?.port : 0}/token-in-path`;
  return receiver;
}

async function folder(): Promise<string> {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  return path;
}

async function policyFile(policy: object): Promise<string> {
  const file = join(await folder(), "policy.yaml");
  await writeFile(file, JSON.stringify(policy));
  return file;
}

const summary = ({ type: kind, subject }: EventJson): string => `${kind} ${subject}`;

test("a receiver that was down while its node was killed gets every event, signed and in order, and delays no other", async () => {
  const path = await folder();
  const [down, up] = [await startReceiver(0), await startReceiver(200)];
  const redirecting = await startReceiver(307, up.url);
  const signingSecret = "key";
  const webhooks = [
    { name: "down", urlSecret: "url", signingSecret, events: ["image.pushed", "tag.moved"] },
    { name: "moved", url: redirecting.url, signingSecret },
    { name: "up", url: up.url, signingSecret, events: ["image.pushed"], match: "prod/**" },
  ];
  const start = meridian({ environment: { no_proxy: "*" } });
  let node = await start(path);
  onTestFinished(async () => await node.kill());
  const cli = async (...words: string[]) => await type([...words, "--server", `http://${node.addresses.registry}`]);
  for (const [name, value] of Object.entries({ key: SECRET, url: down.url })) {
    await node.client.send("PUT", `/api/v1/secrets/${name}`, { body: JSON.stringify({ value }) });
  }
  await cli("policy", "apply", await policyFile({ webhooks }), "--yes");

  await node.client.pushManifest("ci/app", "1", IMAGE, [EMPTY]);
  await node.client.pushManifest("prod/app", "2", IMAGE, [EMPTY]);
  await expect.poll(() => up.events.map(summary)).toEqual(["image.pushed prod/app:2"]);
  const status = async () => (await cli("status")).out;
  await expect.poll(status).toMatch(/! webhook down fails[^]*! webhook moved .* 307, and redirects are not followed/);
  expect(await status()).not.toContain("token-in-path");
  const { out } = await cli("webhook", "list");
  expect(out).toMatch(/^down +\w+ +failing +4 +just now +none, just now$/m);
  expect(out).toMatch(/^up +\w+ +ok +0 +- +200, just now$/m);
  expect(out).toMatch(/^! down at \S+: the request failed with [A-Z_]+$/m);
  await type(["rm", `${node.addresses.registry}/ci/app:1`]);
  await node.kill();
  node = await start(path);
  down.status = 200;

  await expect
    .poll(() => down.events.map(summary))
    .toEqual([
      "image.pushed ci/app:1",
      "tag.moved ci/app:1",
      "image.pushed prod/app:2",
      "tag.moved prod/app:2",
      "tag.moved ci/app:1",
    ]);
  expect(up.events).toEqual([down.events[2]]);
  await expect.poll(status).not.toContain("webhook down");

  expect(await cli("webhook", "test", "up")).toMatchObject({
    exitCode: 0,
    out: expect.stringContaining("answered 200"),
  });
  expect(up.events.map(summary).at(-1)).toBe("webhook.test up");
  expect((await cli("webhook", "test", up.url)).exitCode).toBe(2);
  const failed = await cli("webhook", "test", "moved", "--format", "json");
  expect([failed.exitCode, JSON.parse(failed.out)]).toMatchObject([1, { ok: false, status: 307 }]);
  const metrics = async () => await (await fetch(`http://${node.addresses.ops}/metrics`)).text();
  expect(await metrics()).toMatch(/="moved"[^]*="webhook-moved"|="webhook-moved"[^]*="moved"/);
  await cli("policy", "apply", await policyFile({}), "--yes");
  await expect.poll(metrics).not.toMatch(/="(webhook-)?moved"/);
});

test("a peer's status shows failures and rejections, also after a restart, until the endpoint recovers or is removed", async () => {
  const receiver = await startReceiver(422);
  const name = `webhook 1 (${new URL(receiver.url).origin})`;
  await using us = await startConfiguredNode({ data: await folder(), node: "us-1", region: "us" });
  const config = { data: await folder(), join: [us.peer], webhooks: [{ url: receiver.url, events: ["image.pushed"] }] };
  const alerts = async () => {
    const { out } = await type(["status", "--server", `http://${us.registry}`]);
    return out.includes("reachable, all nodes agree") ? (out.match(/^! webhook [^;]*/gm) ?? []) : out;
  };
  const [fails, rejected] = [`! ${name} of eu-1 fails: it answered 401`, `! ${name} of eu-1 rejected 1 event`];
  await using first = await startConfiguredNode(config);

  await first.client.pushManifest("unwanted", "1", IMAGE, [EMPTY]);
  await expect.poll(alerts).toEqual([rejected]);
  receiver.status = 401;
  await first.client.pushManifest("app", "1", IMAGE, [EMPTY]);
  await first.stop();
  await using second = await startConfiguredNode(config);
  await expect.poll(alerts).toEqual([fails, rejected]);
  expect(String((await us.client.get("/api/v1/cluster")).body)).not.toContain("token-in-path");
  const { out } = await type(["events", "--rejected", "--server", `http://${second.registry}`]);
  expect(out.split(/ {2,}/).slice(2)).toEqual([
    `unwanted:1 → ${IMAGE.digest}`,
    "by anonymous at eu-1",
    `rejected by ${name}: it answered 422\n`,
  ]);

  receiver.status = 200;
  await expect.poll(alerts).toEqual([rejected]);
  await second.stop();
  const third = await startConfiguredNode({ ...config, webhooks: [] });
  onTestFinished(third.stop);
  await expect.poll(alerts).toEqual([]);
});

test("a node does not start with a webhook whose secret is missing", async () => {
  const data = await folder();
  const { url } = await startReceiver(200);

  const starting = startConfiguredNode({ data, webhooks: [{ url, secretFile: join(data, "absent") }] });

  await expect(starting).rejects.toThrow(/cannot use the webhook secret .*absent/);
});

test("the first section needs --force to drop a webhook of the configuration, whose files may then go", async () => {
  const [data, secretFile] = [await folder(), join(await folder(), "secret")];
  const { url } = await startReceiver(200);
  await writeFile(secretFile, SECRET);
  const config = { data, webhooks: [{ url, secretFile }] };
  await using first = await startConfiguredNode(config);
  const apply = [
    "policy",
    "apply",
    await policyFile({ webhooks: [] }),
    "--yes",
    "--server",
    `http://${first.registry}`,
  ];

  const refused = await type(apply);
  expect([refused.exitCode, refused.err]).toEqual([
    5,
    expect.stringContaining(`webhook 1 (${new URL(url).origin}) of eu-1`),
  ]);
  expect(refused.out + refused.err).not.toContain("token-in-path");
  expect((await type([...apply, "--force"])).exitCode).toBe(0);
  await first.stop();
  await rm(secretFile);

  await using second = await startConfiguredNode(config);
  expect((await type(["webhook", "list", "--server", `http://${second.registry}`])).out).toContain("no webhooks");
});

test("the stream resumes after Last-Event-ID, and the command filters it", async () => {
  await using node = await startConfiguredNode({ data: await folder() });
  const server = ["--server", `http://${node.registry}`];
  const read = async (headers = {}) =>
    String((await node.client.get("/api/v1/events?follow=false&types=tag.moved", headers)).body);
  await node.client.pushManifest("a", "1", IMAGE, [EMPTY]);
  const cursor = /^id: (.*)$/m.exec(await read())?.[1];
  await node.client.pushManifest("b", "2", IMAGE, [EMPTY]);

  expect((await read({ "last-event-id": cursor })).match(/"subject":"[^"]*"/g)).toEqual(['"subject":"b:2"']);
  const { out } = await type(["events", ...server, "--match", "a", "--type", "image.pushed"]);
  expect(out).toMatch(/^\S+Z {2}image\.pushed +a:1 → sha256:\w+ {2}by anonymous at eu-1\n$/);
  for (const query of ["after=x", "since=soon", "types=image.eaten", "match=A:b"]) {
    expect((await node.client.get(`/api/v1/events?${query}`)).status, query).toBe(400);
  }
});
