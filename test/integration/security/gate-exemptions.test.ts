import { afterAll, beforeAll, expect, test } from "vitest";

import { podmanIn } from "../../support/clients/container-runtimes.ts";
import { config, descriptorOf, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../support/runner/requirements.ts";
import { Signer } from "../../support/security/signer.ts";
import { alpineWithMusl, installDatabase } from "../../support/security/trivy-data.ts";
import { type AccountClient, ADMIN_PASSWORD, type SecuredNode, startSecuredNode } from "../accounts/secured-node.ts";

const [IMAGE, [CONFIG, LAYER]] = alpineWithMusl("1");
const MANIFEST = "/v2/app/manifests/v1";
let node: SecuredNode;

beforeAll(async () => {
  node = await startSecuredNode();
  const text = JSON.stringify({ security: [{ match: "app", signedBy: [new Signer().publicKey] }] });
  await node.admin.api("PUT", "policies", { text });
  await node.admin.pushManifest("app", "v1", IMAGE, [CONFIG, LAYER]);
});
afterAll(async () => await node.stop());

async function withToken(scope: string, account = node.admin): Promise<AccountClient> {
  return node.as(`Bearer ${await account.token(scope)}`);
}

async function statusesFor(client: AccountClient): Promise<number[]> {
  const paths = [MANIFEST, `/v2/app/blobs/${CONFIG.digest}`, `/v2/app/blobs/${LAYER.digest}`];
  return await Array.fromAsync(paths, async (path) => (await client.get(path)).status);
}

test.each([
  ["pull,push", "pull,push", [200, 200, 403]],
  ["pull,push", "pull", [401, 401, 403]],
  ["pull,delete", "*", [200, 403, 403]],
  ["pull,delete", "pull", [401, 403, 403]],
  ["admin", "pull,delete", [200, 401, 403]],
  ["pull", "*", [403, 403, 403]],
])(
  "with the rights %s and a token for %s, a blocked manifest, config and layer are %j",
  async (rights, actions, statuses) => {
    const robot = await node.robot(crypto.randomUUID(), `${rights} app`);

    expect(await statusesFor(await withToken(`repository:app:${actions}`, robot))).toEqual(statuses);
  },
);

test("a pusher's pull token is told why the image is blocked, and which scope reads it", async () => {
  const { headers, body } = await (await withToken("repository:app:pull")).get(MANIFEST);

  expect(headers["www-authenticate"]).toContain('scope="repository:app:pull,push",error="insufficient_scope"');
  expect(headers["www-authenticate"]).toMatch(/,error_description="blocked .* no cosign signature"$/);
  expect(body.toString()).toContain("the image has no cosign signature");
});

test.each([
  ["oras/1.2.0", "pull,push,delete"],
  ["containerd/2.0.0", "pull"],
])("the first challenge for a manifest tells %s to ask for %s", async (agent, actions) => {
  const { headers } = await node.client.head(MANIFEST, { "User-Agent": agent });

  expect(headers["www-authenticate"]).toContain(`scope="repository:app:${actions}"`);
});

test("podman adds an unsigned image to an index", needs("podman", "mounts"), async () => {
  const podman = await podmanIn(node.folder);
  const login = ["--tls-verify=false", `--creds=admin:${ADMIN_PASSWORD}`];
  await podman("manifest", "create", "list");

  await podman("manifest", "add", ...login, "list", `docker://${node.registry}/app:v1`);

  expect(JSON.parse(await podman("manifest", "inspect", "list"))).toMatchObject({
    manifests: [{ digest: IMAGE.digest, platform: { architecture: "amd64" } }],
  });
});

test("a blocked layer is not opened by calling it a config", async () => {
  const disguised = { ...descriptorOf(LAYER), mediaType: CONFIG.mediaType };
  await node.admin.pushManifest("app", "disguised", image({ config: disguised, layers: [layer("x")] }), [layer("x")]);

  expect(await statusesFor(node.admin)).toEqual([200, 200, 403]);
});

test("a blocked layer is not read by a range, a mount without a source, or another repository's manifest", async () => {
  const { admin } = node;
  await admin.pushBlob("open", config("open").bytes);

  expect((await admin.get(`/v2/app/blobs/${LAYER.digest}`, { Range: "bytes=0-9" })).status).toBe(403);
  expect((await admin.post(`/v2/open/blobs/uploads/?mount=${LAYER.digest}`)).status).toBe(202);
  expect((await admin.putManifest("open", "v1", image({ config: config("open"), layers: [LAYER] }))).status).toBe(400);
  expect((await admin.getBlob("open", LAYER.digest)).status).toBe(404);
});

test("a pusher reads a vulnerable manifest, but not its config", needs("trivy"), async () => {
  // No header can hold this ID as it is.
  await installDatabase(node.folder, { 'CVE-2099-1,"\n"': "2" });
  const scanner = { trivy: { cacheDir: node.folder, skipDbUpdate: true } };
  await using scanning = await startSecuredNode({ config: { scanner } });
  const { admin } = scanning;
  await admin.api("PUT", "policies", { text: "security: [{ match: app, blockSeverity: critical }]" });
  await admin.pushManifest("app", "v1", IMAGE, [CONFIG, LAYER]);
  await expect.poll(async () => (await admin.getBlob("app", LAYER.digest)).status, { timeout: 45_000 }).toBe(403);
  const { headers } = await scanning.as(`Bearer ${await admin.token("repository:app:pull")}`).get(MANIFEST);

  expect(await statusesFor(admin)).toEqual([200, 403, 403]);
  expect(headers["www-authenticate"]).toMatch(/the image has CVE-2099-1 +\(critical\)"$/);
});
