import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { RawConnection, requestHead } from "../../support/clients/raw-http.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { eventually } from "../../support/eventually.ts";
import { EMPTY, image } from "../../support/fixtures/oci-fixtures.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { type SecuredNode, startSecuredNode } from "./secured-node.ts";

let node: SecuredNode;

beforeAll(async () => {
  node = await startSecuredNode();
  return node.stop;
}, 60_000);

test("the status names a node that took an anonymous push, which an administrator reviews and admits", async () => {
  const keys = { node: "ap-1", region: "ap", data: join(node.folder, "other") };
  await using open = await startConfiguredNode(keys);
  await open.client.pushManifest("app", "v1", image({ config: EMPTY, layers: [] }), [EMPTY]);
  await open.stop();
  const status = async () => JSON.stringify(jsonOf(await node.admin.api("GET", "cluster")));
  const pull = async () => (await node.admin.get("/v2/app/manifests/v1")).status;

  await using _ = await startConfiguredNode({ ...keys, join: [node.peer] });
  await eventually(async () => (await status()).includes("meridian members admit ap-1"), 30_000);

  expect(await pull()).toBe(404);
  expect(jsonOf(await node.admin.api("GET", "members/unadmitted?node=ap-1"))).toMatchObject({
    count: 2,
    changes: [{ action: "manifest.push" }, { action: "tag.push", subject: "app:v1", actor: "anonymous" }],
  });
  expect((await node.admin.api("POST", "members", { node: "ap-1", action: "admit" })).status).toBe(200);
  await eventually(async () => (await pull()) === 200, 30_000);
  expect(await status()).not.toContain("unadmitted");
});

test.each([
  [
    "PUT",
    "/v2/late/manifests/v1",
    { schemaVersion: 2, mediaType: "application/vnd.oci.image.index.v1+json", manifests: [] },
  ],
  ["POST", "/api/v1/robots", { name: "successor" }],
])("%s %s is refused if its account is removed before the body arrives", async (method, path, json) => {
  const { authorization } = await node.robot("slow", "admin **");
  const body = JSON.stringify(json);
  const connection = await RawConnection.open(node.client.port);
  await connection.write(
    requestHead(method, path, [
      `Authorization: ${authorization}`,
      `Content-Length: ${body.length}`,
      "Expect: 100-continue",
    ]),
  );
  expect((await connection.reply()).status).toBe(100);

  await node.admin.api("DELETE", "robots/slow");
  await connection.write(body);

  const { status } = await connection.reply();
  connection.destroy();
  expect(status).toBe(401);
});
