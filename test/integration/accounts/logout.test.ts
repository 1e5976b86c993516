import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import type { SessionJson } from "../../../shared/api/accounts.ts";
import { type } from "../../support/clients/cli-session.ts";
import { expectStatus, jsonOf } from "../../support/clients/registry-client.ts";
import { EMPTY, image } from "../../support/fixtures/oci-fixtures.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { AUDIENCE, startIssuer } from "./issuer.ts";
import { basic, startSecuredNode, tokenIn } from "./secured-node.ts";

const stack = new AsyncDisposableStack();
afterAll(async () => await stack.disposeAsync());
const issuer = stack.use(await startIssuer());
const oidc = [{ issuer: issuer.url, audience: AUDIENCE, claims: { ref: "main" }, name: "release" }];
const node = stack.use(await startSecuredNode({ auth: { oidc } }));
await node.admin.access("grant release pull app");
await node.admin.pushManifest("app", "v1", image({}), [EMPTY]);

async function logOut(secret: string): Promise<unknown> {
  return jsonOf(await node.client.post("/api/v1/sso/logout", { body: JSON.stringify({ secret }) }));
}

async function pullsWith(...authorizations: readonly string[]): Promise<number[]> {
  const pull = async (authorization: string) => await node.client.get("/v2/app/manifests/v1", { authorization });
  return await Array.fromAsync(authorizations, async (authorization) => (await pull(authorization)).status);
}

async function startSession(): Promise<string> {
  const body = JSON.stringify({ token: await issuer.token({ ref: "main" }) });
  const reply = expectStatus(await node.client.post("/api/v1/sessions", { body }), 200);
  const { password }: SessionJson = JSON.parse(reply.body.toString());
  return password;
}

test("a logout ends a token that a connection has cached, and not one that was issued at the same time", async () => {
  const [ended, kept] = await Promise.all([node.admin.token(), node.admin.token()]);
  const client = node.as(`Bearer ${ended}`);
  const pull = async () => (await client.get("/v2/app/manifests/v1")).status;
  expect([await pull(), await pull()]).toEqual([200, 200]);

  expect([await logOut(ended), await logOut(ended)]).toEqual([{ revoked: true }, { revoked: false }]);

  expect(await pull()).toBe(401);
  expect(await pullsWith(`Bearer ${ended}`, `Bearer ${kept}`, node.admin.authorization)).toEqual([401, 200, 200]);
});

test("the logout of a session ends the tokens that it was exchanged for, and that of a token leaves its session", async () => {
  const [ended, kept] = [await startSession(), await startSession()];
  const tokenOf = async (session: string, scope = "") => await node.as(basic("job", session)).token(scope);
  const derived = [await tokenOf(ended), await tokenOf(ended, "repository:app:pull"), await tokenOf(kept)];
  const all = [basic("job", ended), ...derived.map((token) => `Bearer ${token}`), basic("job", kept)];
  expect(await pullsWith(...all)).toEqual([200, 200, 200, 200, 200]);

  for (const secret of [ended, derived[2] ?? ""]) expect(await logOut(secret)).toEqual({ revoked: true });

  expect(await pullsWith(...all)).toEqual([401, 401, 401, 401, 200]);
});

test("nothing is stored for an anonymous token, one with a scope, a password, or a removed account's token", async () => {
  const removed = await (await node.robot("removed")).token();
  await node.admin.api("DELETE", "robots/removed");
  const secrets = [
    tokenIn(await node.client.get("/token")),
    await node.admin.token("repository:app:pull"),
    "x",
    removed,
  ];

  for (const secret of secrets) expect(await logOut(secret)).toEqual({ revoked: false });
});

test("meridian logout ends a session, and still erases it if no node answers", async () => {
  const environment = { DOCKER_CONFIG: join(node.folder, "docker") };
  const meridian = async (line: string, input = "") => await type(line.split(" "), { environment, input });
  const session = await startSession();
  const down = `127.0.0.1:${await reservedPort()}`;
  await meridian(`login ${node.registry} --also ${down} -u job --password-stdin`, session);

  expect(await meridian(`logout ${down}`)).toMatchObject({
    exitCode: 0,
    out: `logged out of ${down}\n`,
    err: expect.stringContaining("warning: the login was not revoked"),
  });
  expect(await meridian(`logout ${node.registry}`)).toMatchObject({ exitCode: 0, err: "the login is revoked\n" });
  expect(await pullsWith(basic("job", session))).toEqual([401]);
});
