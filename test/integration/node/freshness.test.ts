import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { type ConfiguredNode, startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const folder = await temporaryFolder();
afterAll(folder.remove);

async function freshnessOf({ client }: ConfiguredNode): Promise<unknown> {
  return jsonOf(await client.get("/api/v1/freshness"));
}

test("a node is current alone and with a peer, and may be behind once that peer is gone", async () => {
  await using eu = await startConfiguredNode({ data: join(folder.path, "eu") });
  expect(await freshnessOf(eu)).toEqual({ node: "eu-1", state: "current", stalenessMs: 0, unreachable: [] });
  await using us = await startConfiguredNode({
    node: "us-1",
    region: "us",
    data: join(folder.path, "us"),
    join: [eu.peer],
  });
  await expect.poll(async () => await freshnessOf(us), { timeout: 30_000 }).toMatchObject({ state: "current" });

  await eu.stop();

  await expect
    .poll(async () => await freshnessOf(us), { timeout: 30_000 })
    .toMatchObject({ state: "behind", unreachable: ["eu-1"] });
}, 90_000);

test("the command line warns once of a tag that may be stale, but not of a digest or a push", async () => {
  const data = join(folder.path, "stale-us");
  await using eu = await startConfiguredNode({ data: join(folder.path, "stale-eu") });
  await using first = await startConfiguredNode({ node: "us-1", region: "us", data, join: [eu.peer] });
  await expect.poll(async () => await freshnessOf(first), { timeout: 30_000 }).toMatchObject({ state: "current" });
  await type(["push", "sample:hello", `${first.registry}/app:stable`]);
  const current = await type(["digest", `${first.registry}/app:stable`]);
  await first.stop();
  await eu.stop();
  await using us = await startConfiguredNode({ node: "us-1", region: "us", data, join: [eu.peer] });
  const run = async (...words: readonly string[]) => await type([...words, "--quiet"]);

  const byTag = await run("digest", `${us.registry}/app:stable`);
  const absent = await run("digest", `${us.registry}/app:v2`);
  const byDigest = await run("digest", `${us.registry}/app@${current.out.trim()}`);
  const pushed = await run("push", "sample:other", `${us.registry}/app:other`);

  const warning = `warning: the answer of ${us.registry} may be stale: changes from parts of the cluster may not have arrived\n`;
  expect(byTag).toMatchObject({ exitCode: 0, out: current.out, err: warning });
  expect([absent.exitCode, absent.err.split(warning).length - 1]).toEqual([3, 1]);
  expect([current.err, byDigest.err, pushed.err]).toEqual(["", "", ""]);
}, 90_000);

test("a new node that has not heard from its seed is catching up", async () => {
  const seed = `127.0.0.1:${await reservedPort()}`;

  await using node = await startConfiguredNode({ data: join(folder.path, "new"), join: [seed] });

  expect(await freshnessOf(node)).toEqual({ node: "eu-1", state: "catching-up", unreachable: [seed] });
});
