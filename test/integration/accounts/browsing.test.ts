import { Parse } from "typebox/schema";
import { beforeAll, expect, test } from "vitest";
import { TaggedImagesSchema } from "../../../shared/api/images.ts";
import { OCI_IMAGE_CONFIG } from "../../../shared/oci/media-types.ts";
import { alertsOf } from "../../../shared/status/alerts.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { content, descriptorOf, image, index, layer } from "../../support/fixtures/oci-fixtures.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import { type AccountClient, type SecuredNode, startSecuredNode } from "./secured-node.ts";

const ARM = { os: "linux", architecture: "arm", variant: "v7" };
const history = [{ created_by: "ENV a=b", empty_layer: true }, { created_by: "COPY app /" }];
const CONFIG = content(
  JSON.stringify({ ...ARM, history, config: { Labels: { team: "a", odd: 1 } } }),
  OCI_IMAGE_CONFIG,
);
const LAYER = layer("app", 1_000);
const IMAGE = image({ config: CONFIG, layers: [LAYER] });
const BLOB_BYTES = CONFIG.bytes.length + LAYER.bytes.length;
const WITHOUT_CONFIG = { platforms: [], labels: {}, configProblem: expect.any(String) };

let node: SecuredNode;
let reader: AccountClient;

const ask = async (path: string): Promise<unknown> => jsonOf(await reader.api("GET", path));

beforeAll(async () => {
  node = await startSecuredNode();
  for (const repo of ["secret/web-api", "team/api-web", "team/app", "team/web-api", "top-secret/web-api"]) {
    await node.admin.pushManifest(repo, "v1", IMAGE, [CONFIG, LAYER]);
  }
  await node.admin.pushManifest("team/app", signatureTag(IMAGE.digest), ...new Signer().sign(IMAGE.digest));
  reader = await node.robot("reader", "pull team/**");
  return node.stop;
});

test("a search pages through the names with all its words, and shows no trace of hidden ones", async () => {
  const row = { tags: 1, manifests: 1, firstTags: ["v1"] };

  expect(await ask("search?text=WEB+api&n=1")).toEqual({
    repositories: [{ name: "team/api-web", ...row }],
    next: "team/api-web",
  });
  expect(await ask("search?text=WEB+api&n=1&last=team/api-web")).toEqual({
    repositories: [{ name: "team/web-api", ...row }],
  });
});

test("an index shows its platforms, with their sizes and attachments", async () => {
  const list = index([{ ...descriptorOf(IMAGE), platform: ARM }]);
  await node.admin.pushManifest("team/app", "Multi", list);
  const sizeBytes = BLOB_BYTES + IMAGE.bytes.length + list.bytes.length;

  expect(await ask("repositories/team/app/images?text=mul")).toMatchObject({
    images: [{ tag: "Multi", platforms: ["linux/arm/v7"], sizeBytes, regions: [{ region: "eu", level: "resident" }] }],
  });
  expect(await ask("image?image=team/app:Multi")).toMatchObject({
    attachments: [{ kind: "signature", platform: "linux/arm/v7" }],
    manifests: [{ digest: IMAGE.digest, platform: "linux/arm/v7", sizeBytes: BLOB_BYTES }],
  });
});

test("an image shows its labels, the command of each layer, and a signature that is attached by tag", async () => {
  const details = await ask(`image?image=team/app@${IMAGE.digest}`);

  expect(details).toMatchObject({
    tags: ["v1"],
    layers: [{ title: "COPY app /" }],
    attachments: [{ kind: "signature" }],
    mayPush: false,
  });
  expect(details).toHaveProperty("labels", { team: "a" });
});

test("an image whose config is not JSON is still shown", async () => {
  const config = content("{", OCI_IMAGE_CONFIG);
  await node.admin.pushManifest("team/broken", "v1", image({ config }), [config]);

  expect(await ask("image?image=team/broken:v1")).toEqual(expect.objectContaining(WITHOUT_CONFIG));
});

test("an image that the security policy blocks is shown without its config", async () => {
  const text = JSON.stringify({ security: [{ match: "team/web-api", signedBy: [new Signer().publicKey] }] });
  expect(jsonOf(await node.admin.api("PUT", "policies", { text }))).toMatchObject({ changed: true });

  expect(await ask("image?image=team/web-api:v1")).toEqual(expect.objectContaining(WITHOUT_CONFIG));
  expect(await ask("repositories/team/web-api/images")).toMatchObject({
    images: [{ scan: { status: "unscanned", isComplete: false, gate: { blocked: true } } }],
  });
});

/** The tags of all pages, with a bar between two pages. */
async function pagesOf(query: string, last = ""): Promise<string> {
  const answer = await ask(`repositories/team/sorted/images?n=2&${query}&last=${last}`);
  const { images, next } = Parse(TaggedImagesSchema, answer);
  return images.map(({ tag }) => tag).join("") + (next === undefined ? "" : `|${await pagesOf(query, next)}`);
}

test("tags are sorted over all pages, and by name unless asked", async () => {
  for (const tag of "caebd") {
    const pushed = image({ config: CONFIG, fields: { annotations: { tag } } });
    await node.admin.pushManifest("team/sorted", tag, pushed, [CONFIG]);
  }
  await reader.getManifest("team/sorted", "b");

  expect(await pagesOf("text=")).toBe("ab|cd|e");
  expect(await pagesOf("sort=-name")).toBe("ed|cb|a");
  expect(await pagesOf("sort=pushed")).toBe("ca|eb|d");
  expect(await pagesOf("sort=-pushed")).toBe("db|ea|c");
  expect(await pagesOf("sort=pulled")).toBe("ac|de|b");
  expect(await pagesOf("sort=-pulled")).toBe("be|dc|a");
  expect(await pagesOf("sort=-pushed&text=C")).toBe("c");
});

test("the order follows a move at once, and a cursor outlasts its tag", async () => {
  const { next } = Parse(TaggedImagesSchema, await ask("repositories/team/sorted/images?n=2&sort=-pushed"));
  await node.admin.pushManifest("team/sorted", "c", image({ config: CONFIG, fields: { annotations: { tag: "a" } } }));
  expect(await pagesOf("sort=-pushed")).toBe("cd|be|a");

  await node.admin.delete("/v2/team/sorted/manifests/b");
  expect(await pagesOf("sort=-pushed", next)).toBe("ea");
});

test.each(["sort=size", "sort=pushed&last=v1"])("a list with %s is refused", async (query) => {
  expect((await reader.api("GET", `repositories/team/app/images?${query}`)).status).toBe(400);
});

test("a manifest names the indexes that would break without it", async () => {
  expect(await ask(`repositories/team/app/manifests/${IMAGE.digest}/uses`)).toEqual({
    tags: ["v1"],
    indexes: ["Multi"],
    deleteRefusal: "reader lacks the delete permission on team/app",
  });
});

test("a quota is shown only to those who may push to one of its repositories", async () => {
  const quotas = ["secret/**", "team/**", "**"].map((match) => ({ match, size: "1GiB" }));
  await node.admin.api("PUT", "policies", { text: JSON.stringify({ quotas }) });
  const pusher = await node.robot("pusher", "push team/app");
  const ofTeam = { quotas: [{ rule: { match: "team/**" }, limitBytes: 2 ** 30 }] };

  expect(jsonOf(await node.admin.api("GET", "quotas"))).toHaveProperty("quotas.length", 3);
  expect(jsonOf(await pusher.api("GET", "quotas"))).toMatchObject(ofTeam);
  expect(jsonOf(await pusher.api("GET", "quotas?repository=team/app"))).toMatchObject(ofTeam);
  expect(jsonOf(await pusher.api("GET", "quotas?repository=secret/web-api"))).toEqual({ quotas: [] });
  expect(await ask("quotas")).toEqual({ quotas: [] });
});

test("status warns of a nearly full quota only those who may push to it", async () => {
  const applyQuota = async (size: string) =>
    await node.admin.api("PUT", "policies", { text: JSON.stringify({ quotas: [{ match: "secret/**", size }] }) });
  const alertsFor = async (client: Pick<typeof node.admin, "api">) => {
    const cluster = JSON.parse(JSON.stringify(jsonOf(await client.api("GET", "cluster"))));
    return alertsOf({ cluster, lag: [], conflicts: undefined }).filter(({ kind }) => kind === "quota-nearly-full");
  };
  const [insider, outsider] = [await node.robot("in", "push secret/**"), await node.robot("out", "push team/app")];
  await applyQuota("1GiB");
  await node.admin.api("GET", "quotas");
  expect(await alertsFor(node.admin)).toEqual([]);

  await applyQuota("10B");

  const alerts = [{ summary: "the quota for secret/** is nearly full", advice: expect.stringContaining("raise") }];
  expect(await alertsFor(node.admin)).toMatchObject(alerts);
  expect(await alertsFor(insider)).toMatchObject(alerts);
  expect(await alertsFor(outsider)).toEqual([]);
});

test("a node outside a lab has no lab controls", async () => {
  expect((await node.admin.api("GET", "lab")).status).toBe(404);
  expect((await node.admin.api("POST", "lab/command", { words: ["heal"] })).status).toBe(404);
});
