import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { locationOf, refusalOf } from "../../support/clients/registry-client.ts";
import { eventually } from "../../support/eventually.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { AccountClient, startSecuredNode } from "../accounts/secured-node.ts";

/** eu-2 and eu-3 reach the node in the middle, but not each other. */
async function startWithCutLink(middleRegion: string) {
  await using stack = new AsyncDisposableStack();
  const { path } = stack.use(await mkdtempDisposable(join(tmpdir(), "meridian-neighbours-")));
  const closed = `127.0.0.1:${await reservedPort()}`;
  const middle = stack.use(await startConfiguredNode({ data: join(path, "1"), node: "middle", region: middleRegion }));
  const start = async (node: string, other: string) =>
    stack.use(
      await startConfiguredNode({ data: join(path, node), node, join: [middle.peer], routes: [`${other}=${closed}`] }),
    );
  const owner = await start("eu-2", "eu-3");
  const other = await start("eu-3", "eu-2");
  await eventually(async () => (await other.client.get("/api/v1/cluster")).body.includes('"relays":["middle"]'));
  return Object.assign(stack.move(), { middle, owner, other });
}

test("an upload moves between two nodes without a link, through their neighbour", async () => {
  await using nodes = await startWithCutLink("eu");
  const bytes = Buffer.from("a layer");
  const location = await nodes.owner.client.startUpload("team/app");

  const patched = await nodes.other.client.sendChunk(location, 0, bytes);
  const finished = await nodes.other.client.finishUpload(locationOf(patched), digestOf(bytes));

  expect([patched.status, finished.status]).toEqual([202, 201]);
  expect((await nodes.other.client.getBlob("team/app", digestOf(bytes))).body).toEqual(bytes);
});

test("an upload does not pass through another region", async () => {
  await using nodes = await startWithCutLink("us");
  const location = await nodes.owner.client.startUpload("team/app");

  expect(refusalOf(await nodes.other.client.get(location))).toEqual({ status: 503, codes: ["UNAVAILABLE"] });
});

test("a forwarded upload is passed on only if its sender asks for that, and then only once", async () => {
  await using nodes = await startWithCutLink("eu");
  const location = await nodes.owner.client.startUpload("team/app");
  const forwarded = { "Meridian-Forwarded-By": "eu-4" };
  const relayed = { ...forwarded, "Meridian-Relay": "1" };

  expect((await nodes.middle.client.get(location, forwarded)).status).toBe(404);
  expect((await nodes.middle.client.get(location, relayed)).status).toBe(204);
  expect((await nodes.other.client.get(location, relayed)).status).toBe(503);
});

test("a restarted node judges its first requests by the accounts that changed while it was down", async () => {
  await using first = await startSecuredNode();
  const removed = await first.robot("removed", "pull team/**");
  const config = { data: join(first.folder, "second"), node: "eu-2", join: [first.peer] };
  const statusFor = async ({ authorization }: AccountClient, port: number): Promise<number> => {
    const client = new AccountClient(port, authorization);
    return (await client.get("/v2/").finally(() => client.close())).status;
  };
  {
    await using second = await startConfiguredNode(config);
    await eventually(async () => (await second.client.get("/readyz")).status === 200);
    expect(await statusFor(removed, second.client.port)).toBe(200);
  }
  const added = await first.robot("added", "pull team/**");
  expect((await first.admin.api("DELETE", "robots/removed")).status).toBe(200);

  await using restarted = await startConfiguredNode(config);

  const statuses = await Promise.all([added, removed].map((robot) => statusFor(robot, restarted.client.port)));
  expect(statuses).toEqual([200, 401]);
});
