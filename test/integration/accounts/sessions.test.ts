import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { afterAll, afterEach, expect, test, vi } from "vitest";
import type { SessionJson } from "../../../shared/api/accounts.ts";
import { type Typed, type } from "../../support/clients/cli-session.ts";
import { expectStatus, type Reply } from "../../support/clients/registry-client.ts";
import { run } from "../../support/deploy/programs.ts";
import { needs } from "../../support/runner/requirements.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { AUDIENCE, startIssuer } from "./issuer.ts";
import { basic, type SecuredNode, startSecuredNode } from "./secured-node.ts";

const stack = new AsyncDisposableStack();
const issuer = stack.use(await startIssuer());
const rule = (ref: string) => ({ issuer: issuer.url, audience: AUDIENCE, claims: { ref }, name: "release" });
const oidc = [
  rule("default"),
  { ...rule("long"), session: "3h" },
  { ...rule("off"), session: "0s" },
  rule("twice"),
  { ...rule("tw*"), session: "0s" },
  { ...rule("long"), name: "other", session: "0s" },
];
const eu = stack.use(await startSecuredNode({ auth: { oidc } }));
await eu.admin.access("grant release pull,push app");
afterEach(() => void vi.useRealTimers());
afterAll(async () => await stack.disposeAsync());

const environment = { DOCKER_CONFIG: join(eu.folder, "docker") };
const meridian = async (line: string, input = ""): Promise<Typed> =>
  await type(line.split(" "), { environment, input });
const pass = (minutes: number): void => void vi.setSystemTime(Date.now() + minutes * 60_000);

async function logIn(ref: string, minutes = 5, registry = eu.registry): Promise<Typed> {
  return await meridian(
    `login ${registry} -u job --password-stdin`,
    await issuer.token({ ref }, { seconds: minutes * 60 }),
  );
}

async function exchange(token: string): Promise<Reply> {
  return await eu.client.post("/api/v1/sessions", { body: JSON.stringify({ token }) });
}

async function startSession(): Promise<string> {
  const reply = await exchange(await issuer.token({ ref: "default" }));
  const { password }: SessionJson = JSON.parse(expectStatus(reply, 200).body.toString());
  return password;
}

async function uploadWith(node: SecuredNode, password: string, repo = "app"): Promise<number> {
  return (await node.as(basic("job", password)).post(`/v2/${repo}/blobs/uploads/`)).status;
}

test("a session has the present rights of its name, in every region, until the key is replaced", async () => {
  await using ap = await startSecuredNode({ seed: eu });
  const password = await startSession();
  await expect.poll(async () => await uploadWith(ap, password)).toBe(202);

  await eu.admin.access("grant release push other");
  expect(await uploadWith(eu, password, "other")).toBe(202);
  await eu.admin.access("revoke release push other");
  expect(await uploadWith(eu, password, "other")).toBe(403);
  await eu.admin.api("POST", "access/rotate-key");
  expect(await uploadWith(eu, password)).toBe(401);
});

test("neither a session nor its bearer token buys more time", async () => {
  const password = await startSession();
  const bearer = await eu.as(basic("job", password)).token();

  expect([(await exchange(password)).status, (await exchange(bearer)).status]).toEqual([403, 401]);
  expect(await uploadWith(eu, `mst_${bearer}`)).toBe(401);
});

test("where a node starts no session, login succeeds with a warning", async () => {
  await using open = await startConfiguredNode({ data: join(eu.folder, "open") });

  expect(await logIn("default", 5, open.registry)).toMatchObject({
    exitCode: 0,
    err: expect.stringContaining("warning: this login ends when its token expires"),
  });
});

test("another registry is not asked for a session", async () => {
  const paths = new Set<string | undefined>();
  await using other = createServer(({ url }, response) => {
    paths.add(url);
    response.writeHead(200, { connection: "close" }).end();
  });
  await once(other.listen(0, "127.0.0.1"), "listening");
  const address = other.address();

  const { exitCode } = await logIn("default", 5, `127.0.0.1:${typeof address === "object" ? address?.port : 0}`);

  expect([exitCode, [...paths]]).toEqual([0, ["/v2/"]]);
});

test("push, wait and skopeo share a login that outlives its token", needs("skopeo"), async () => {
  await logIn("default");
  pass(15);

  expect((await meridian(`push sample:hello ${eu.registry}/app:v1`)).exitCode).toBe(0);
  expect((await meridian(`wait ${eu.registry}/app:v1 --regions eu`)).exitCode).toBe(0);
  const words = ["list-tags", "--tls-verify=false", `docker://${eu.registry}/app`];
  expect((await run("skopeo", words, { env: environment })).stdout).toContain('"v1"');
});

test.each([
  ["default", 5, 60],
  ["long", 5, 180],
  ["off", 5, 5],
  ["twice", 5, 5],
  ["default", 120, 120],
])("under the rule %j, a token of %i minutes logs in for %i", async (ref, tokenMinutes, minutes) => {
  await logIn(ref, tokenMinutes);

  pass(minutes - 1);
  expect((await meridian(`whoami ${eu.registry}`)).out).toBe("release\n");
  pass(1);
  expect((await meridian(`whoami ${eu.registry}`)).exitCode).toBe(4);
});

test("login prints the rule's account, whatever name was typed", async () => {
  expect((await logIn("default")).out).toBe(`logged in to ${eu.registry} as release\n`);
  expect((await logIn("off")).out).toBe(`logged in to ${eu.registry} as release\n`);
});

test("a job that administers a team is recorded with its subject, and known by its account", async () => {
  await eu.admin.access("grant release admin team/**");
  const job = eu.as(basic("job", await startSession()));

  expectStatus(await job.api("POST", "robots", { name: "team-bot" }), 200);
  expect(await job.access("grant team-bot pull team/app")).toBe(200);
  const ownGrant = { who: "release", rights: ["admin"], match: "team/**" };
  expect((await job.api("POST", "access/revoke?keepOwnAdmin=true", ownGrant)).status).toBe(409);
  expect((await job.api("DELETE", "robots/team-bot")).status).toBe(200);

  const { entries } = JSON.parse((await eu.admin.api("GET", "audit?actor=release")).body.toString());
  const actions = ["robot.remove", "access.grant", "robot.add"];
  expect(entries).toMatchObject(actions.map((action) => ({ action, actor: "release", tokenSubject: "job" })));
});
