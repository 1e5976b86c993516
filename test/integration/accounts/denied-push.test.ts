import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";
import type { Reply } from "../../support/clients/registry-client.ts";
import { run } from "../../support/deploy/programs.ts";
import { digestOf, EMPTY, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../support/runner/requirements.ts";
import { basic, startSecuredNode } from "./secured-node.ts";

const node = await startSecuredNode();
afterAll(node.stop);

const LAYER = layer("secret");
const IMAGE = image({ layers: [LAYER] });
for (const repo of ["team/app", "other/app"]) await node.admin.pushManifest(repo, "v1", IMAGE, [EMPTY, LAYER]);
const ci = await node.robot("ci", "pull,push team/**", "push drop/**");
const auths = { [node.registry]: { auth: ci.authorization.replace("Basic ", "") } };
const authFile = join(node.folder, "config.json");
await writeFile(authFile, JSON.stringify({ auths }));
const env = { DOCKER_CONFIG: node.folder, REGISTRY_AUTH_FILE: authFile, HELM_REGISTRY_CONFIG: authFile };

const BLOB = `blobs/${LAYER.digest}`;
const HELM = "Helm/3.17.0";

async function head(repo: string, path: string, actions: string, agent = "client"): Promise<Reply> {
  const client = node.as(`Bearer ${await ci.token(`repository:${repo}:${actions}`)}`);
  return await client.head(`/v2/${repo}/${path}`, { "User-Agent": agent });
}

test.for([
  [BLOB, "pull,push", "client", 404],
  [BLOB, "push,pull", "client", 404],
  [BLOB, "pull", "client", 403],
  [BLOB, "pull", HELM, 404],
  [`manifests/${IMAGE.digest}`, "pull", HELM, 404],
  ["manifests/v1", "pull", HELM, 403],
  [`manifests/${IMAGE.digest}`, "pull,push", "oras/1.2.3", 403],
  ["manifests/v1", "pull,push", "client", 403],
] as const)("a denied HEAD of %s with a token for %s by %s gets %i, whatever exists", async (row) => {
  const [path, actions, agent, status] = row;
  // The administrator's request fills the node's response cache.
  expect((await node.admin.head(`/v2/other/app/${path}`)).status).toBe(200);
  const absent = path.replace(/sha256:.*/, digestOf("absent")).replace("v1", "v2");
  const answerOf = async (repo: string, target: string) => {
    const reply = await head(repo, target, actions, agent);
    const { warning, "cache-control": cacheControl, "content-length": length } = reply.headers;
    return { status: reply.status, warning: String(warning).replace(repo, "NAME"), cacheControl, length };
  };

  const existing = await answerOf("other/app", path);

  const warning = '299 - "ci lacks the pull permission on NAME"';
  expect(existing).toMatchObject({ status, warning, cacheControl: "no-store" });
  expect([await answerOf("other/app", absent), await answerOf("other/xyz", path)]).toEqual([existing, existing]);
});

test("an anonymous HEAD is still challenged, and a GET is still denied", async () => {
  const scope = "repository:other/app:pull,push";
  const anonymous = node.as(`Bearer ${await node.as(basic("", "")).token(scope)}`);

  for (const client of [node.client, anonymous]) {
    const reply = await client.head(`/v2/other/app/${BLOB}`, { "User-Agent": HELM });
    expect(reply).toMatchObject({ status: 401, headers: { "www-authenticate": expect.stringContaining("Bearer") } });
  }
  expect((await node.as(`Bearer ${await ci.token(scope)}`).get(`/v2/other/app/${BLOB}`)).status).toBe(403);
});

test("meridian shows why a HEAD is denied", async () => {
  const words = ["copy", "--all-tags", `${node.registry}/team/app`, `${node.registry}/taem/app`];

  expect((await type(words, { environment: env })).err).toContain("lacks the pull permission");
});

test("crane shows why a push or a pull is denied, and needs no pull for a push", needs("crane"), async () => {
  const crane = async (...words: string[]) => await run("crane", words, { env });
  const source = `${node.registry}/team/app:v1`;

  await expect(crane("copy", source, `${node.registry}/taem/app:v1`)).rejects.toThrow("lacks the push permission");
  await expect(crane("digest", `${node.registry}/other/app:v1`)).rejects.toThrow("lacks the pull permission");
  await crane("copy", source, `${node.registry}/drop/app:v1`);
  expect((await node.admin.getManifest("drop/app", "v1")).status).toBe(200);
});

test("skopeo shows why a push is denied", needs("skopeo"), async () => {
  const images = ["team/app", "taem/app"].map((repo) => `docker://${node.registry}/${repo}:v1`);
  const words = ["copy", "--preserve-digests", "--src-tls-verify=false", "--dest-tls-verify=false", ...images];

  await expect(run("skopeo", words, { env })).rejects.toThrow("lacks the push permission");
});

test("helm shows why a push or a pull is denied", needs("helm"), async () => {
  const helm = async (...words: string[]) => await run("helm", words, { env, cwd: node.folder });
  await mkdir(join(node.folder, "app"));
  await writeFile(join(node.folder, "app", "Chart.yaml"), "{ apiVersion: v2, name: app, version: 1.0.0 }");
  await helm("package", "app");
  const other = `oci://${node.registry}/other`;

  await expect(helm("push", "app-1.0.0.tgz", other, "--plain-http")).rejects.toThrow("lacks the push permission");
  await expect(helm("pull", `${other}/app@${IMAGE.digest}`, "--plain-http")).rejects.toThrow(/lacks the pull|403/);
});
