import { once } from "node:events";
import { createServer } from "node:http";
import { expect, test } from "vitest";
import type { ClusterJson } from "../../../shared/api/cluster.ts";
import { EMPTY, image } from "../../support/fixtures/oci-fixtures.ts";
import { type AccountClient, startSecuredNode, tokenIn } from "./secured-node.ts";

async function webhookWorkerFor(client: AccountClient) {
  const { workers }: ClusterJson = JSON.parse((await client.api("GET", "cluster")).body.toString());
  return workers?.find(({ name }) => name === "webhook-hook");
}

test("every account sees that a worker fails, only administrators see why, and a webhook's path stays secret", async () => {
  let status = 500;
  await using receiver = createServer((_, response) => response.writeHead(status, { connection: "close" }).end());
  await once(receiver.listen(0, "127.0.0.1"), "listening");
  const address = receiver.address();
  const url = `http://127.0.0.1:${typeof address === "object" ? address?.port : 0}/token-in-path`;
  await using node = await startSecuredNode();
  await node.admin.api("PUT", "policies", { text: JSON.stringify({ webhooks: [{ name: "hook", url }] }) });
  const robot = await node.robot("ci");

  await node.admin.pushManifest("app", "1", image({ config: EMPTY, layers: [] }), [EMPTY]);

  await expect.poll(async () => (await webhookWorkerFor(robot))?.state).toBe("failing");
  expect(Object.keys((await webhookWorkerFor(robot))?.lastError ?? {})).toEqual(["at"]);
  const message = (await webhookWorkerFor(node.admin))?.lastError?.message;
  expect(message).toMatch(/^a delivery to webhook hook failed: .*500/);
  expect([message, await node.metrics(), ...node.logged].join()).not.toContain("token-in-path");
  const anonymous = node.as(`Bearer ${tokenIn(await node.client.get("/token"))}`);
  expect((await anonymous.api("GET", "events?follow=false")).status).toBe(200);
  expect((await anonymous.api("GET", "events?follow=false&rejected=true")).status).toBe(401);

  status = 200;
  await expect
    .poll(async () => await webhookWorkerFor(node.admin))
    .toMatchObject({ state: "idle", failures: 0, lastError: { message } });
});
