import { join } from "node:path";
import { Parse } from "typebox/schema";
import { afterAll, expect, test } from "vitest";
import { AuditLogSchema } from "../../../shared/api/accounts.ts";
import { type } from "../../support/clients/cli-session.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { config, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { ADMIN_PASSWORD, startSecuredNode } from "./secured-node.ts";

const node = await startSecuredNode();
const ci = await node.robot("ci", "pull,push,delete **");
afterAll(node.stop);

async function push(repo: string, tag: string, seed: string): Promise<string> {
  const manifest = image({ config: config(seed), layers: [layer(seed)] });
  await ci.pushManifest(repo, tag, manifest, [config(seed), layer(seed)]);
  return manifest.digest;
}

async function audit(query: string) {
  const { entries, next } = Parse(AuditLogSchema, jsonOf(await node.admin.api("GET", `audit?${query}`)));
  return { lines: entries.map(({ action, subject, detail }) => [action, subject, detail].join(" ").trim()), next };
}

test("deletes, undeletes and rollbacks are audited once each, through either API", async () => {
  const [old, current] = [await push("app", "v1", "old"), await push("app", "v1", "new")];
  await ci.api("POST", "repositories/app/tags/v1/rollback", {});
  await ci.send("DELETE", `/v2/app/manifests/${old}`);
  for (const _ of [1, 2]) await ci.api("POST", "repositories/app/undelete", { reference: "v1" });
  await ci.api("POST", "repositories/app/tags/v1/delete", { digest: old });
  await ci.send("DELETE", `/v2/app/blobs/${layer("new").digest}`);
  await ci.api("DELETE", "repositories/app/images");

  expect((await audit("actor=ci")).lines.toReversed()).toEqual([
    `image.rollback app:v1 from ${current} to ${old}`,
    `image.delete app@${old} tags: v1`,
    `image.undelete app@${old} tags: v1`,
    `image.untag app:v1 was ${old}`,
    `image.delete-blob app@${layer("new").digest}`,
    "image.delete-all app 2 manifests to delete",
  ]);
});

test("a refused delete or rollback leaves no entry", async () => {
  for (const seed of ["old", "new"]) await push("fixed", "v1", seed);
  await node.admin.api("PUT", "policies", { text: "immutable: [{ match: fixed }]" });
  const before = await audit("");

  expect((await ci.api("POST", "repositories/fixed/tags/v1/rollback", {})).status).toBe(403);
  expect((await ci.send("DELETE", "/v2/fixed/manifests/v1")).status).toBe(403);
  expect(await audit("")).toEqual(before);
});

test("image entries page together with the others, and can be selected or excluded", async () => {
  const environment = { MERIDIAN_SERVER: `http://${node.registry}`, DOCKER_CONFIG: join(node.folder, "docker") };
  const run = async (line: string) => (await type(line.split(" "), { environment, input: ADMIN_PASSWORD })).out;
  await run("login -u admin --password-stdin");
  await node.admin.access("grant ci pull other");
  await ci.send("DELETE", `/v2/web/manifests/${await push("web", "v1", "web")}`);
  const first = await audit("n=2");

  expect([...first.lines, ...(await audit(`last=${first.next}`)).lines]).toEqual((await audit("")).lines);
  expect(await run("audit -n 1")).toContain("image.delete");
  expect(await run("audit -n 1 --no-images")).toContain("access.grant");
  expect(new Set((await run("audit --action image")).match(/\b[a-z]+(?=\.[a-z])/g))).toEqual(new Set(["image"]));
});
