import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";
import { run } from "../../support/deploy/programs.ts";
import { eventually } from "../../support/eventually.ts";
import { digestOf, layer } from "../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../support/runner/requirements.ts";
import { GatedCluster } from "../../support/security/gated-cluster.ts";
import { runOffline } from "../../support/upstreams/offline-machine.ts";
import { startSecuredNode } from "./secured-node.ts";

const cluster = await GatedCluster.create();
afterAll(async () => await cluster[Symbol.asyncDispose]());
const [us] = [await cluster.add("us"), await cluster.add("eu")];
await eventually(async () => (await cluster.type("status")).out.includes("2 of 2 nodes"), 60_000);
const POLICY = { replication: [{ match: "bank/**", regions: { eu: "eager", "*": "never" } } as const] };
const STORED = layer("from before the rule");
await us.client.pushBlob("bank/old", STORED.bytes);
await cluster.type("push sample:hello open:v1");
await cluster.apply(POLICY);

const REASON = "rule 1 of the replication policy does not allow bank/app in region us; it is served in eu";
const [SOURCE, TARGET] = [`${us.registry}/open:v1`, `${us.registry}/bank/app:v1`];

describe("a push into a region that is never names the rule and the allowed regions", () => {
  test("in meridian", async () => {
    const { exitCode, err } = await cluster.type(`push sample:other ${TARGET}`);

    expect([exitCode, err]).toEqual([4, expect.stringContaining(REASON)]);
    expect(err).toContain("use a node in eu");
  });

  test("in crane", needs("crane"), async () => {
    const env = { DOCKER_CONFIG: cluster.folder };

    await expect(run("crane", ["copy", SOURCE, TARGET], { env })).rejects.toThrow(REASON);
  });

  test("in skopeo", needs("skopeo"), async () => {
    const words = ["--insecure-policy", "copy", "--src-tls-verify=false", "--dest-tls-verify=false"];

    await expect(run("skopeo", [...words, `docker://${SOURCE}`, `docker://${TARGET}`])).rejects.toThrow(REASON);
  });

  test("in Docker", needs("mounts", "containerd", "dockerd"), async () => {
    const script = `start_dockerd; docker pull ${SOURCE}; docker tag ${SOURCE} ${TARGET}; ! docker push ${TARGET} 2>&1`;

    expect(await runOffline([us.client.port], { "daemon.json": "{}" }, script)).toContain(REASON);
  });
});

test.for([
  ["docker/28.0.0", 404],
  ["curl/8.0", 403],
] as const)("the HEAD of a blob by %s gets %i there, whatever exists, and the GET 403", async ([agent, status]) => {
  for (const digest of [STORED.digest, digestOf("absent")]) {
    const [path, headers] = [`/v2/bank/old/blobs/${digest}`, { "User-Agent": agent }];
    const warning = expect.stringContaining("does not allow bank/old in region us");
    expect(await us.client.head(path, headers)).toMatchObject({ status, headers: { warning } });
    expect((await us.client.get(path, headers)).status).toBe(403);
  }
});

test("with accounts, the token's scope tells a push from a pull", needs("crane"), async () => {
  await using node = await startSecuredNode();
  await using ap = await startSecuredNode({ seed: node });
  await expect.poll(async () => (await ap.client.get("/v2/")).status).toBe(401);
  const text = 'replication: [{ match: "bank/**", regions: { ap: eager, "*": never } }]';
  await expect.poll(async () => (await node.admin.api("PUT", "policies", { text })).status).toBe(200);
  const auths = { [node.registry]: { auth: node.admin.authorization.replace("Basic ", "") } };
  await writeFile(join(node.folder, "config.json"), JSON.stringify({ auths }));
  const environment = { DOCKER_CONFIG: node.folder };
  const target = `${node.registry}/bank/app:v1`;
  const reader = node.as(`Bearer ${await node.admin.token("repository:bank/app:pull")}`);

  await expect(run("crane", ["copy", SOURCE, target], { env: environment })).rejects.toThrow("it is served in ap");
  expect((await type(["push", "sample:hello", target], { environment })).err).toContain("it is served in ap");
  expect((await reader.head(`/v2/bank/app/blobs/${digestOf("a")}`, { "User-Agent": "docker/28" })).status).toBe(403);
});
