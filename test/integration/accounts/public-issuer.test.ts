/** OIDC rules for GitHub. A file stands in for its keys, so that no node contacts it. */
import { generateKeyPairSync, sign } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Parse } from "typebox/schema";
import { afterAll, expect, test } from "vitest";
import { stringify } from "yaml";
import { CLUSTER_API } from "../../../shared/api/cluster.ts";
import { alertsOf } from "../../../shared/status/alerts.ts";
import { type } from "../../support/clients/cli-session.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { eventually } from "../../support/eventually.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { type AccountClient, basic, type SecuredNode, startSecuredNode } from "./secured-node.ts";

const [issuer, audience] = ["https://token.actions.githubusercontent.com", "registry.example.com"];
const { publicKey, privateKey } = generateKeyPairSync("ed25519");
const folder = await temporaryFolder();
afterAll(folder.remove);
const jwksFile = join(folder.path, "jwks.json");
await writeFile(jwksFile, JSON.stringify({ keys: [publicKey.export({ format: "jwk" })] }));
const OWNED = { issuer, audience, jwksFile, claims: { repository: "acme/*" }, name: "acme-ci" };
const OWNERLESS = { ...OWNED, claims: { ref: "refs/heads/main" }, name: "any-ci" };

async function accountOf(node: SecuredNode, repository: string, ref = "refs/heads/main"): Promise<unknown> {
  const claims = { iss: issuer, aud: audience, exp: Date.now() / 1000 + 600, repository, ref };
  const signed = [{ alg: "EdDSA" }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"));
  const token = [...signed, sign(null, Buffer.from(signed.join(".")), privateKey).toString("base64url")].join(".");
  const reply = await node.as(basic(repository, token)).api("GET", "whoami");
  return reply.status === 200 ? /"name":"(.*?)"/.exec(reply.body.toString())?.[1] : reply.status;
}

async function alertsFor(client: AccountClient) {
  const cluster = Parse(CLUSTER_API.status.response, jsonOf(await client.api("GET", "cluster")));
  return alertsOf({ cluster, lag: [], conflicts: undefined }).filter(({ kind }) => kind === "oidc-rule-ignored");
}

async function check(oidc: readonly object[]) {
  const file = join(folder.path, "node.yaml");
  await writeFile(file, stringify({ auth: { oidc } }));
  return await type(["config", "check", file]);
}

test("config check refuses a rule that names no owner, with its line", async () => {
  const { exitCode, err } = await check([OWNED, OWNERLESS]);

  expect(err).toMatch(/node\.yaml:1[23]: auth\.oidc\.1\.claims must name an owner or a repository/);
  expect(exitCode).toBe(1);
  expect(await check([OWNED])).toMatchObject({ exitCode: 0, err: "" });
});

test("at every member such a rule denies what it matches and alerts, and the other rules work", async () => {
  await using eu = await startSecuredNode({ auth: { oidc: [OWNERLESS, OWNED] } });
  const root = await eu.robot("root", "admin **");
  await using ap = await startSecuredNode({ seed: eu });
  await eventually(async () => (await accountOf(ap, "acme/api", "refs/tags/v1")) !== 401);

  for (const node of [eu, ap]) {
    expect(await accountOf(node, "mallory/api")).toBe(401);
    expect(await accountOf(node, "acme/api")).toBe(401);
    expect(await accountOf(node, "acme/api", "refs/tags/v1")).toBe("acme-ci");
    expect(await alertsFor(node.as(root.authorization))).toMatchObject([
      { summary: "the OIDC rule any-ci is ignored" },
    ]);
  }
  expect(await alertsFor(await eu.robot("reader"))).toMatchObject([{ summary: "an OIDC rule is ignored" }]);
}, 60_000);

test("a rule that names an owner raises no alert", async () => {
  await using node = await startSecuredNode({ auth: { oidc: [OWNED] } });

  expect(await alertsFor(node.admin)).toEqual([]);
});

test("accounts stay on if the ignored rule is all that turns them on", async () => {
  await using node = await startConfiguredNode({ data: join(folder.path, "data"), auth: { oidc: [OWNERLESS] } });

  await eventually(async () => (await node.client.get("/v2/")).status === 401);
  expect((await node.client.post("/v2/app/blobs/uploads/")).status).toBe(401);
});
