import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { Parse } from "typebox/value";
import { beforeAll, beforeEach, describe, expect, test } from "vitest";
import { ROUTES } from "../../../nodes/http/routes.ts";
import { checkCode, newRequest } from "../../../nodes/http/sso/terminal-code.ts";
import { ACCESS_SECTIONS_API } from "../../../shared/api/access-sections.ts";
import type { SsoSection } from "../../../shared/auth/sso-section.ts";
import { type Typed, type } from "../../support/clients/cli-session.ts";
import { expectStatus, isRecord, jsonOf, type Reply } from "../../support/clients/registry-client.ts";
import { startTerminal } from "../../support/clients/sso-terminal.ts";
import { eventually } from "../../support/eventually.ts";
import { ADMIN_PASSWORD, basic, type SecuredNode, startSecuredNode } from "./secured-node.ts";
import { CLIENT_SECRET, PUBLIC_CLIENT_ID, SsoProvider } from "./sso-provider.ts";

/** Addresses that the provider would send a code to. Nothing goes there. */
const BALANCER = "http://127.0.0.1:1";
const OTHER = "http://127.0.0.1:2";
const HUNDREDS = [...Array.from({ length: 900 }, (_, index) => `department number ${index}`), "team"];

let provider: SsoProvider;
let eu: SecuredNode;
let us: SecuredNode;
let ap: SecuredNode;
let clients = 0;

beforeAll(async () => {
  const stack = new AsyncDisposableStack();
  provider = stack.use(await SsoProvider.start());
  const trustedProxies = ["127.0.0.1/32"];
  eu = stack.use(await startSecuredNode({ config: { trustedProxies } }));
  await applySso(eu, { ...provider.section, consoleUrls: [BALANCER], session: "2h" });
  expect(await eu.admin.access("grant group:team pull team/**")).toBe(200);
  us = stack.use(await startSecuredNode({ seed: eu, config: { node: "us-1", region: "us", trustedProxies } }));
  ap = stack.use(await startSecuredNode({ seed: eu }));
  provider.register(BALANCER, OTHER);
  return async () => await stack.disposeAsync();
}, 90_000);

beforeEach(() => {
  Object.assign(provider, {
    idClaims: {},
    isSignatureStale: false,
    isDown: false,
    refusedScopes: [],
    hasGoogleSpelling: false,
    enforcedMethod: undefined,
  });
  provider.answers.clear();
  provider.people.set("alice", { email: "alice@example.com", groups: ["team"] });
  clients += 1;
});

async function setSecret({ admin }: SecuredNode, value: string): Promise<void> {
  expectStatus(await admin.api("PUT", "secrets/sso-client", { value }), 200);
}

async function applySso(node: SecuredNode, settings: SsoSection | undefined): Promise<void> {
  if (settings?.clientSecret !== undefined) await setSecret(node, CLIENT_SECRET);
  const [, basedOn] =
    /"sso":\{"revision":"([^"]*)"/.exec((await node.admin.api("GET", "access/sections")).body.toString()) ?? [];
  expectStatus(await node.admin.api("PUT", "access/sections/sso", { basedOn, settings }), 200);
}

function field(reply: Reply, name: string): string {
  const json = jsonOf(expectStatus(reply, 200));
  return String(isRecord(json) ? json[name] : undefined);
}

/** Each test is another client, with a budget of its own. */
async function post(node: SecuredNode, path: string, json: object = {}, headers = {}): Promise<Reply> {
  return await node.client.send("POST", `/api/v1/sso/${path}`, {
    body: JSON.stringify(json),
    headers: { "X-Forwarded-For": `127.0.1.${clients}`, ...headers },
  });
}

function withParameter(url: string, name: string, value: string): string {
  const changed = new URL(url);
  changed.searchParams.set(name, value);
  return changed.href;
}

async function returned(subject = "alice", change = (url: string) => url) {
  const started = await post(eu, "browser", { origin: BALANCER });
  return { flow: field(started, "flow"), url: await provider.logIn(change(field(started, "url")), subject) };
}

async function logIn(subject = "alice", node = eu) {
  const reply = await post(node, "browser/finish", await returned(subject));
  return { name: field(reply, "name"), token: field(reply, "token"), expires: field(reply, "expires") };
}

/** 404 means that the caller may pull. */
async function pull(node: SecuredNode, { token }: { readonly token: string }, repo = "team/app"): Promise<number> {
  return (await node.client.get(`/v2/${repo}/tags/list`, { Authorization: `Bearer ${token}` })).status;
}

async function expectRefused(answer: object, why: RegExp): Promise<void> {
  expect(expectStatus(await post(eu, "browser/finish", answer), 403).body.toString()).toMatch(why);
}

function environmentOfClient(): Readonly<Record<string, string>> {
  return { DOCKER_CONFIG: join(eu.folder, `client-${clients}`), MERIDIAN_SERVER: eu.registry };
}

async function cli(line: string, input = ""): Promise<Typed> {
  return await type(line.split(" "), { environment: environmentOfClient(), input });
}

/** What a person takes from the terminal to the console. */
function typedFrom(url: string, code: string) {
  return { request: url.replace(`${BALANCER}/#/confirm?request=`, ""), code };
}

async function startCode(node = eu) {
  const started = await post(node, "terminal", { origin: OTHER });
  return {
    poll: { flow: field(started, "flow") },
    typed: typedFrom(field(started, "url"), field(started, "userCode")),
  };
}

function refusalIn(reply: Reply): string {
  return expectStatus(reply, 403).body.toString();
}

async function logInByDevice(flags: string, subject = "alice"): Promise<Typed> {
  const confirmed = provider.nextDeviceUrl().then(async (url) => await provider.logIn(url, subject));
  return (await Promise.all([cli(`login --sso ${flags}`), confirmed]))[0];
}

describe("the console's login", () => {
  test("starts at one node, ends at another, and holds at a third while the provider is down", async () => {
    const alice = await logIn("alice", us);
    provider.isDown = true;

    expect(alice.name).toMatch(/^alice@example\.com~\w{16}$/);
    expect((Date.parse(alice.expires) - Date.now()) / 3_600_000).toBeCloseTo(2, 1);
    expect([await pull(ap, alice), await pull(ap, alice, "other/app")]).toEqual([404, 403]);
    expect(expectStatus(await post(eu, "device"), 503).body.toString()).toContain("cannot use the provider");
  });

  test("is refused with the state or the code of another browser, and a second time", async () => {
    const [own, other] = [await returned(), await returned()];
    const code = new URL(other.url).searchParams.get("code") ?? "";

    await expectRefused({ ...own, url: other.url }, /state/);
    await expectRefused({ ...own, url: withParameter(own.url, "code", code) }, /invalid_grant/);
    await expectRefused({ ...own, url: withParameter(own.url, "iss", OTHER) }, /issuer/);
    await expectRefused({ ...own, flow: field(await post(eu, "device"), "flow") }, /not started here/);
    await expectRefused({ ...own, flow: own.flow.slice(0, -2) }, /not started here/);
    const token = field(await post(eu, "browser/finish", own), "token");
    await expectRefused(own, /invalid_grant/);
    await eventually(async () => (await eu.admin.api("GET", "audit")).body.includes("login.fail"), 10_000);
    for (const secret of [code, own.flow, token, CLIENT_SECRET]) expect(eu.logged.join()).not.toContain(secret);
  });

  test.each([
    [{ nonce: "another" }, /nonce/],
    [{ aud: "another" }, /audience/],
    [{ iss: OTHER }, /issuer/],
    [{ exp: 1 }, /expiration/],
  ])("is refused if the ID token has %j", async (claims, why) => {
    provider.people.set("alice", {});
    provider.idClaims = claims;

    await expectRefused(await returned(), why);
  });

  test("is refused if the signature does not fit", async () => {
    Object.assign(provider, { idClaims: { groups: "admins" }, isSignatureStale: true });

    await expectRefused(await returned(), /signature/);
  });

  test("returns only to a configured address, whatever the request says", async () => {
    const headers = { Host: new URL(OTHER).host, "X-Forwarded-Host": new URL(OTHER).host };
    const started = await post(eu, "browser", { origin: BALANCER }, headers);
    const diverted = await returned("alice", (url) => withParameter(url, "redirect_uri", `${OTHER}/sso/callback`));

    expect(new URL(field(started, "url")).searchParams.get("redirect_uri")).toBe(`${BALANCER}/sso/callback`);
    expect((await post(eu, "browser", { origin: OTHER }, headers)).status).toBe(403);
    await expectRefused(diverted, /another address/);
    await expectRefused({ ...diverted, url: diverted.url.replace(OTHER, BALANCER) }, /invalid_grant/);
  });
});

describe("a person", () => {
  test("has the groups of the latest login in all logins, from the ID token or else from userinfo", async () => {
    const first = await logIn();
    const statuses = [];
    for (const [atUserinfo, inToken] of [[], ["team"], [["team"], []], [[], HUNDREDS]]) {
      provider.people.set("alice", { groups: atUserinfo });
      provider.idClaims = { groups: inToken };
      await logIn();
      statuses.push(await pull(eu, first));
    }

    expect(statuses).toEqual([403, 404, 403, 404]);
  });

  test("keeps name and grants with a new address, and gives none to whoever takes the old one", async () => {
    const { name } = await logIn();
    expect(await eu.admin.access(`grant ${name} pull own/**`)).toBe(200);
    provider.people
      .set("alice", { email: "new@example.com" })
      .set("heir", { email: "alice@example.com" })
      .set("admin", {})
      .set("odd", { preferred_username: `retention: Zoë ${name}${name}` });
    const all = [await logIn(), await logIn("heir"), await logIn("admin"), await logIn("odd")];

    expect(await Promise.all(all.map(async (one) => await pull(eu, one, "own/app")))).toEqual([404, 403, 403, 403]);
    expect(all[3]?.name).toMatch(/^retention-Zoe-[\w.@-]{33}~\w{16}$/);
    expect((await eu.admin.api("POST", "robots", { name })).status).toBe(400);
  });

  test("is listed, and removed with logins and grants, which a new login does not bring back", async () => {
    provider.people.set("bob", {});
    const bob = await logIn("bob");
    await cli("login -u admin --password-stdin", ADMIN_PASSWORD);
    await cli(`access grant ${bob.name} pull bob/**`);
    await cli(`group add friends ${bob.name}`);
    await cli("access grant group:friends pull team/**");
    provider.people.set("alice", { groups: ["friends"] });
    expect(await pull(eu, await logIn())).toBe(403);
    expect([await pull(eu, bob), await pull(eu, bob, "bob/app")]).toEqual([404, 404]);
    expect((await cli("user list")).out).toMatch(new RegExp(`${bob.name} +sso +1 +\\S+ +bob\n`));
    expect((await cli(`user passwd ${bob.name} --password-stdin`, "new password")).err).toContain("single sign-on");

    expect((await cli(`user rm ${bob.name}`)).out).toBe(`removed ${bob.name}\n`);
    expect((await cli("user list")).out).not.toContain(bob.name);
    const again = await logIn("bob");

    expect([await pull(ap, again), await pull(ap, again, "bob/app"), await pull(ap, bob)]).toEqual([403, 403, 401]);
    expect((await cli("audit")).out).toContain(`subject bob of ${provider.config.issuer}`);
  });

  test("who is removed cannot finish a login that the provider had confirmed before", async () => {
    provider.people.set("carol", { groups: ["team"] });
    const { name } = await logIn("carol");
    const [browser, device] = [await returned("carol"), await post(eu, "device")];
    await provider.logIn(field(device, "url"), "carol");

    expectStatus(await eu.admin.api("DELETE", `users/${name}`), 200);
    provider.people.set("carol", { email: "renamed@example.com", groups: ["team"] });

    expectStatus(await post(eu, "device/poll", { flow: field(device, "flow") }), 403);
    await expectRefused(browser, /removed after this login began/);
    expect(await pull(eu, await logIn("carol"))).toBe(404);
  });
});

describe("login --sso", () => {
  test("stores a short password despite hundreds of groups, and logout at any node ends only that login", async () => {
    provider.people.set("alice", { groups: HUNDREDS });
    const other = await logIn();
    const { out, err } = await logInByDevice(`--also ${ap.registry} ${us.registry}`);
    const stored = await readFile(join(eu.folder, `client-${clients}`, "config.json"), "utf8");
    const [name = "", password = ""] = atob(/"auth": "(.+)"/.exec(stored)?.[1] ?? "").split(":");
    const docker = { token: await us.as(basic(name, password)).token("repository:team/app:pull") };

    expect(out, err).toBe(`logged in to ${eu.registry} as ${other.name}\n`);
    expect(password).toMatch(/^mst_.{1,600}$/);
    expect(await pull(us, docker)).toBe(404);
    expect((await eu.admin.api("POST", "sessions", { token: password })).status).toBe(403);

    expect((await cli(`logout ${ap.registry}`)).err).toBe("the login is revoked\n");
    await eventually(async () => (await pull(us, docker)) === 401 && (await cli("whoami")).exitCode === 4, 30_000);
    expect((await cli("whoami")).err).toContain("--sso");
    expect(await pull(us, other)).toBe(404);
    expect((await logInByDevice(eu.registry)).out).toBe(out);
    expect((await cli(`logout ${us.registry}`)).err).toContain("nothing to revoke");
  });

  test("keeps a login that logout cannot revoke, unless --local is given", async () => {
    const { issuer: noNode } = provider.config;
    await logInByDevice(`--also ${noNode}`);

    expect((await cli(`logout ${noNode}`)).err).toContain("the login was not revoked, and is still stored");
    expect((await cli(`logout ${noNode} --local`)).out).toContain("logged out of");
  });

  test("says why it fails", async () => {
    expect((await logInByDevice(eu.registry, "stranger")).err).toContain("the provider answered access_denied");
    provider.idClaims = { aud: "another" };
    expect((await logInByDevice(eu.registry)).err).toContain("audience");
  });
});

describe("a code for the console", () => {
  test.each([
    ["refuses to start", "/device/auth", 400, "unauthorized_client"],
    ["is out of starts", "/device/auth", 429, "slow_down"],
  ])(
    "logs the terminal in if the device flow %s, and the log has the provider's reason",
    async (why, path, status, error) => {
      provider.answers.set(path, [status, { error, error_description: `it ${why} for ${CLIENT_SECRET}` }]);
      const { url, code, ended } = await startTerminal(eu.registry, environmentOfClient());
      await eventually(async () => eu.logged.join().includes(`it ${why} for …`), 30_000);
      expect(eu.logged.join()).toContain("the provider refused the optional device flow");
      const name = field(
        await post(us, "terminal/confirm", { ...(await returned()), ...typedFrom(url, code) }),
        "name",
      );

      expect((await ended).out).toBe(`logged in to ${eu.registry} as ${name}\n`);
      expect((await cli("whoami")).err).toBe("groups: team\n");
    },
  );

  test.each([
    ["the provider", 400, { error: "invalid_grant", error_description: "blocked by a policy" }, "blocked by a policy"],
    ["a firewall", 403, {}, "status code (403)"],
  ])("still works when %s blocks the device flow after it has started", async (_, status, body, logged) => {
    provider.answers.set("/token", [status, body]);
    const { url, code, ended } = await startTerminal(eu.registry, environmentOfClient());
    await eventually(async () => eu.logged.join().includes(logged), 30_000);
    provider.answers.clear();
    expectStatus(await post(eu, "terminal/confirm", { ...(await returned()), ...typedFrom(url, code) }), 200);

    expect((await ended).exitCode).toBe(0);
  });

  test("is not given up for a device flow that has expired, because that refusal is of the kind flow", async () => {
    expect(jsonOf(await post(eu, "device/poll", { flow: "expired" }))).toMatchObject({
      errors: [{ code: "DENIED", detail: { kind: "flow" } }],
    });
  });

  test("may meet another node at each step, and is confirmed once and collected once", async () => {
    const { poll, typed } = await startCode(us);
    expect(jsonOf(await post(eu, "terminal/poll", poll))).toEqual({});
    expectStatus(await post(eu, "terminal/check", { ...typed, code: ` ${typed.code.toLowerCase()}` }), 200);
    expectStatus(await post(us, "terminal/confirm", { ...(await returned()), ...typed }), 200);
    provider.people.set("mallory", {});
    await eventually(async () => (await post(eu, "terminal/check", typed)).status === 403, 30_000);

    expect(refusalIn(await post(eu, "terminal/confirm", { ...(await returned("mallory")), ...typed }))).toContain(
      "used already",
    );
    expect(jsonOf(await post(eu, "terminal/poll", poll))).toMatchObject({
      login: { name: expect.stringMatching(/^alice@/) },
    });
    expect(refusalIn(await post(eu, "terminal/poll", poll))).toContain("used already");
    await eventually(async () => (await post(us, "terminal/poll", poll)).status === 403, 30_000);
  });

  test("is not confirmed by the link alone, or with the code of another terminal, and the link collects nothing", async () => {
    const [strangers, own] = [await startCode(), await startCode()];
    const { request } = strangers.typed;

    for (const code of ["", own.typed.code, request]) {
      expect(refusalIn(await post(eu, "terminal/confirm", { ...(await returned()), request, code }))).toContain(
        "not the code",
      );
    }
    expect(jsonOf(await post(eu, "terminal/poll", strangers.poll))).toEqual({});
    expect(refusalIn(await post(eu, "terminal/poll", { flow: request }))).toContain("not started here");
  });

  test("expires after ten minutes, whatever the link says", () => {
    const context = { keys: [{ id: "k", secret: "secret" }], cluster: "c", nowMs: 1_000 };
    const { request, code } = newRequest(context);

    expect(checkCode(request, code, { ...context, nowMs: 600_999 })).toBe(601_000);
    expect(() => checkCode(request, code, { ...context, nowMs: 601_000 })).toThrow("expired");
    expect(() => checkCode(`1${request}`, code, { ...context, nowMs: 601_000 })).toThrow("not the code");
  });
});

test("a password from the console is listed for its person, who alone can revoke it", async () => {
  provider.people.set("dora", { groups: ["team"] });
  const [dora, alice] = [eu.as(`Bearer ${(await logIn("dora")).token}`), eu.as(`Bearer ${(await logIn()).token}`)];
  const issued = await post(eu, "browser/password", { ...(await returned("dora")), label: "laptop" });
  const docker = ap.as(basic(field(issued, "name"), field(issued, "password")));
  const listed = await dora.api("GET", "logins");
  const path = `logins/${/"id":"([^"]+)"/.exec(listed.body.toString())?.[1]}`;

  expect(jsonOf(listed)).toMatchObject({
    logins: [
      { label: "laptop", current: false },
      { label: "console", current: true },
    ],
  });
  expect(jsonOf(await alice.api("DELETE", path))).toEqual({ revoked: false });
  expect((await docker.get("/v2/team/app/tags/list")).status).toBe(404);
  expect(jsonOf(await dora.api("DELETE", path))).toEqual({ revoked: true });
  await eventually(async () => (await docker.get("/v2/")).status === 401, 30_000);
  expect(jsonOf(await dora.api("GET", "logins"))).toMatchObject({ logins: [{ label: "console" }] });
});

describe("what is optional at the provider stops no login", () => {
  test.each([
    [{ groups: [{ name: "team" }, "team"] }, /neither a string nor a list/],
    [{ _claim_names: { groups: "src1" }, _claim_sources: { src1: { endpoint: OTHER } } }, /too many groups/],
    [{}, /userinfo endpoint failed/],
  ])("an ID token with %j and no userinfo gives no groups, and says why", async (claims, why) => {
    const earlier = await logIn();
    provider.idClaims = claims;
    provider.answers.set("/me", [500, {}]);
    const reply = await post(eu, "browser/finish", await returned());

    expect(field(reply, "warning")).toMatch(why);
    expect(eu.logged.join()).toMatch(why);
    expect([await pull(eu, { token: field(reply, "token") }), await pull(eu, earlier)]).toEqual([403, 403]);
  });

  test("a refused scope is left out of that login, and of no other", async () => {
    provider.refusedScopes = ["groups"];
    const refused = refusalIn(await post(eu, "browser/finish", await returned()));
    const scopeOf = async (json: object) =>
      new URL(field(await post(eu, "browser", { origin: BALANCER, ...json }), "url")).searchParams.get("scope");

    expect(refused).toMatch(/sso\.scopes.*"scopeChoice":1/);
    expect(await scopeOf({ scopeChoice: 1 })).toBe("openid profile email");
    expect(await scopeOf({ scopeChoice: 2 })).toBe("openid groups");
    expect(await scopeOf({})).toBe("openid profile email groups");
    expect((await logInByDevice(eu.registry)).exitCode).toBe(0);
  });

  test("nor does Google's spelling of the device flow", async () => {
    provider.hasGoogleSpelling = true;

    expect((await logInByDevice(eu.registry)).exitCode).toBe(0);
  });
});

describe("without sso.require, a person who has no grant", () => {
  /** Every read of the API that names no image. */
  const READS = ROUTES.filter(({ method, path }) => method === "GET" && /^\/api\/v1\/[^<]*$/.test(path));

  async function newcomer(subject: string, groups: string[] = []) {
    provider.people.set(subject, { email: `${subject}@example.org`, groups });
    const { name, token } = await logIn(subject);
    return { name, at: (node: SecuredNode) => node.as(`Bearer ${token}`) };
  }

  test("reads only what anonymous may, and their own account, at any node", async () => {
    const { name, at } = await newcomer("stranger", ["unknown"]);
    expect(await eu.admin.access("grant anonymous pull public/**")).toBe(200);

    for (const node of [eu, ap]) {
      const [person, anonymous] = [at(node), node.as(basic("", ""))];
      const beyondAnonymous: string[] = [];
      for (const { path } of READS) {
        const statusOf = async (client: typeof person) => (await client.get(`${path}?follow=false`)).status;
        if ((await statusOf(person)) === 200 && (await statusOf(anonymous)) !== 200) beyondAnonymous.push(path);
      }
      expect(beyondAnonymous.toSorted()).toEqual(["/api/v1/access", "/api/v1/logins"]);
      expect(jsonOf(await person.api("GET", "whoami"))).toMatchObject({ name, limited: true });
      expect(jsonOf(await person.api("GET", "freshness"))).not.toHaveProperty("unreachable");
      expect(refusalIn(await person.api("GET", "cluster"))).toContain(`${name} has no permissions yet`);
      expectStatus(await person.api("GET", "events?rejected=true"), 403);
      expectStatus(await person.api("POST", "edge-reports", {}), 403);
    }
    expect((await at(eu).get("/v2/public/app/tags/list")).status).toBe(404);
  });

  test("sees the status for as long as they have a grant, or one of their groups has", async () => {
    const { name, at } = await newcomer("hired");
    const status = async () => (await at(eu).api("GET", "cluster")).status;

    expect(await eu.admin.access(`grant ${name} pull team/**`)).toBe(200);
    expect(await status()).toBe(200);
    expect(await eu.admin.access(`revoke ${name} pull team/**`)).toBe(200);
    expect(await status()).toBe(403);
    await newcomer("hired", ["team"]);
    expect(await status()).toBe(200);
  });

  test("reads the policy at any node, and cannot change it, while in a provider's group that has view", async () => {
    const { at } = await newcomer("inspector", ["auditors"]);
    expect(await eu.admin.access("grant group:auditors view **")).toBe(200);

    expectStatus(await at(ap).api("GET", "policies"), 200);
    expectStatus(await at(ap).api("PUT", "policies", { text: "{}" }), 403);
    await newcomer("inspector", ["unknown"]);
    expectStatus(await at(eu).api("GET", "policies"), 403);
  });
});

describe("sso.require", () => {
  const require = { hd: "example.com", email: "*@example.com", groups: ["ops", "team"] };
  const inside = { email: "erin@example.com", email_verified: true, groups: ["other", "team"] };
  let strict: SecuredNode;

  beforeAll(async () => {
    strict = await startSecuredNode({ config: { trustedProxies: ["127.0.0.1/32"] } });
    await applySso(strict, { ...provider.section, consoleUrls: [BALANCER], require });
    return strict.stop;
  });

  async function finish(path: string, subject: string, json = {}, scopes = {}): Promise<Reply> {
    const started = await post(strict, "browser", { origin: BALANCER, ...scopes });
    const url = await provider.logIn(field(started, "url"), subject);
    return await post(strict, path, { flow: field(started, "flow"), url, ...json });
  }

  test.each([
    ["hd", {}],
    ["hd", { hd: "example.com.evil.test" }],
    ["email", { hd: "example.com", email_verified: false }],
    ["email", { hd: "example.com", email_verified: null }],
    ["groups", { hd: "example.com", groups: ["teams"] }],
  ])("refuses for %s a person with %j on every way in, and makes no account", async (claim, claims) => {
    provider.people.set("outsider", inside);
    provider.idClaims = claims;
    const [{ poll, typed }, device] = [await startCode(strict), await post(strict, "device")];
    await provider.logIn(field(device, "url"), "outsider");

    const replies = [
      await finish("browser/finish", "outsider"),
      await finish("browser/password", "outsider", { label: "laptop" }),
      await finish("terminal/confirm", "outsider", typed),
      await post(strict, "device/poll", { flow: field(device, "flow") }),
    ];

    for (const reply of replies) expect(refusalIn(reply)).toContain(`sso.require is not met for ${claim}"`);
    expect(jsonOf(await post(strict, "terminal/poll", poll))).toEqual({});
    expect((await strict.admin.api("GET", "users")).body.toString()).not.toContain("outsider");
  });

  test("shows the status to a person without a grant who meets it, on every way in and at every node", async () => {
    await using peer = await startSecuredNode({ seed: strict });
    provider.people.set("frank", inside);
    provider.idClaims = { hd: "example.com" };
    const { poll, typed } = await startCode(strict);
    expectStatus(await finish("terminal/confirm", "frank", typed), 200);
    const password = /mst_[^"]+/.exec((await post(strict, "terminal/poll", poll)).body.toString())?.[0] ?? "";
    const token = field(await finish("browser/finish", "frank"), "token");

    for (const authorization of [basic("frank", password), `Bearer ${token}`]) {
      for (const node of [strict, peer]) expectStatus(await node.as(authorization).api("GET", "cluster"), 200);
    }
  }, 30_000);

  test("ends login --sso, also if the refusal quotes a fault of the provider", async () => {
    provider.answers.set("/me", [403, {}]);
    const { exitCode, err } = await logInByDevice(strict.registry);

    expect(err).toMatch(/sso\.require is not met.*status code \(403\)/);
    expect(exitCode).toBe(4);
  });

  test("ends a person's logins at the first refusal, unless a fault of the provider caused it", async () => {
    provider.people.set("erin", inside);
    provider.idClaims = { hd: "example.com" };
    const erin = strict.as(`Bearer ${field(await finish("browser/finish", "erin"), "token")}`);

    provider.answers.set("/me", [503, {}]);
    expect(refusalIn(await finish("browser/finish", "erin"))).toContain("userinfo endpoint failed");
    expect((await erin.get("/v2/")).status).toBe(200);

    provider.answers.clear();
    provider.refusedScopes = ["groups"];
    const device = await post(strict, "device");
    await provider.logIn(field(device, "url"), "erin");
    for (const reply of [
      await finish("browser/finish", "erin", {}, { scopeChoice: 1 }),
      await post(strict, "device/poll", { flow: field(device, "flow") }),
    ]) {
      expect(refusalIn(reply)).toContain("asked only for the scopes openid profile email;");
    }
    expect((await erin.get("/v2/")).status).toBe(200);

    provider.refusedScopes = [];
    provider.people.set("erin", { ...inside, groups: [] });
    expectStatus(await finish("browser/password", "erin", { label: "renewed" }), 403);
    expect((await erin.get("/v2/")).status).toBe(401);
  });
});

test("a client without a secret serves both flows", async () => {
  const sso = { issuer: provider.config.issuer, clientId: PUBLIC_CLIENT_ID, consoleUrls: [BALANCER] };
  await using node = await startSecuredNode();
  await applySso(node, sso);
  const started = await post(node, "browser", { origin: BALANCER });
  const url = await provider.logIn(field(started, "url"), "alice");
  const name = field(await post(node, "browser/finish", { flow: field(started, "flow"), url }), "name");

  expect((await logInByDevice(node.registry)).out).toBe(`logged in to ${node.registry} as ${name}\n`);
});

describe("a change of the settings, without a restart", () => {
  let node: SecuredNode;
  let section: SsoSection;

  beforeAll(async () => {
    const settings = { consoleUrls: [BALANCER], require: { email: "*@example.com" } };
    section = { ...provider.section, ...settings };
    const auth = { sso: { ...provider.config, ...settings } };
    node = await startSecuredNode({ auth, config: { trustedProxies: ["127.0.0.1/32"] } });
    return node.stop;
  });

  async function begin(subject: string, domain = "example.com") {
    provider.people.set(subject, { email: `${subject}@${domain}`, email_verified: true });
    const started = await post(node, "browser", { origin: BALANCER });
    return { flow: field(started, "flow"), url: await provider.logIn(field(started, "url"), subject) };
  }

  const finish = async (flow: object) => await post(node, "browser/finish", flow);
  const tokenOf = async (flow: object) => field(await finish(flow), "token");
  const statusOf = async (token: string) => (await node.as(`Bearer ${token}`).get("/v2/")).status;

  test("from the node's auth.sso to the section keeps the logins, also one under way", async () => {
    const [before, underWay] = [await tokenOf(await begin("gina")), await begin("hugo")];
    expect(refusalIn(await finish(await begin("ivan", "example.org")))).toContain("auth.sso.require is not met");

    await applySso(node, section);

    expect([await statusOf(before), await statusOf(await tokenOf(underWay))]).toEqual([200, 200]);
    expect(refusalIn(await finish(await begin("ivan", "example.org")))).toContain(": sso.require is not met");
  });

  test("to a stricter require ends only the logins that it does not admit, for good", async () => {
    await applySso(node, section);
    const [gina, hugo] = [await tokenOf(await begin("gina")), await tokenOf(await begin("hugo"))];
    const password = field(await post(node, "browser/password", { ...(await begin("hugo")), label: "a" }), "password");
    const [docker, underWay] = [await node.as(basic("hugo", password)).token(), await begin("hugo")];

    await applySso(node, { ...section, require: { email: "g*@example.com" } });
    expectStatus(await finish(underWay), 403);
    await applySso(node, section);

    expect([await statusOf(gina), await statusOf(hugo), await statusOf(docker)]).toEqual([200, 401, 401]);
  });

  test("that would lock its administrator out needs force", async () => {
    await applySso(node, section);
    const login = await finish(await begin("root"));
    expect(await node.admin.access(`grant ${field(login, "name")} admin **`)).toBe(200);
    const root = node.as(`Bearer ${field(login, "token")}`);
    const put = async (settings: object | undefined, more = {}) => {
      const { sso } = Parse(ACCESS_SECTIONS_API.list.response, jsonOf(await root.api("GET", "access/sections")));
      return await root.api("PUT", "access/sections/sso", { basedOn: sso.revision, settings, ...more });
    };

    for (const change of [{ require: { email: "g*" } }, { issuer: "https://id.test" }, { clientId: "other" }]) {
      expect(expectStatus(await put({ ...section, ...change }), 409).body.toString()).toContain("your own login");
    }
    expectStatus(await put(undefined), 409);
    expect(jsonOf(await put(undefined, { force: true, dryRun: true }))).toMatchObject({ endsOwnLogin: true });
    expectStatus(await put({ ...section, require: { email: "r*@example.com" } }), 200);
  });

  test("of the client's secret holds for the next login, and the secret cannot be removed", async () => {
    await applySso(node, section);
    await setSecret(node, "another secret");
    expect(refusalIn(await finish(await begin("gina")))).toContain("invalid_client");
    await setSecret(node, CLIENT_SECRET);

    expectStatus(await finish(await begin("gina")), 200);
    expect(expectStatus(await node.admin.api("DELETE", "secrets/sso-client"), 409).body.toString()).toContain("sso");
  });

  test.each(["client_secret_basic", "client_secret_post"] as const)(
    "at the provider to %s stops neither flow",
    async (method) => {
      await applySso(node, section);
      provider.enforcedMethod = method;
      provider.people.set("gina", { email: "gina@example.com", email_verified: true });

      expect((await logInByDevice(node.registry, "gina")).exitCode).toBe(0);
      expectStatus(await finish(await begin("gina")), 200);
    },
  );

  test("to an empty section ends every login, and does not bring the node's auth.sso back", async () => {
    await applySso(node, section);
    const gina = await tokenOf(await begin("gina"));

    await applySso(node, undefined);

    expect(await statusOf(gina)).toBe(401);
    expect(jsonOf(await node.client.get("/api/v1/sso"))).toEqual({ offered: false });
    expect((await cli(`login ${node.registry} --sso`)).err).toContain("offers no single sign-on");
  });
});

test("a stranger who starts many logins is held back before the provider, and others still log in", async () => {
  await logIn();
  const before = provider.requests.length;
  const replies = await Promise.all(Array.from({ length: 40 }, async () => await post(eu, "device")));
  await post(eu, "browser", { origin: BALANCER });

  expect(new Set(replies.map(({ status }) => status))).toEqual(new Set([200, 429]));
  expect(provider.requests.length - before).toBe(replies.filter(({ status }) => status === 200).length);
  clients += 1;
  expect((await post(eu, "device")).status).toBe(200);
});

test("rotate-key ends logins, also those under way", async () => {
  const [alice, underWay, { typed }] = [await logIn(), await returned(), await startCode()];
  expectStatus(await eu.admin.api("POST", "access/rotate-key"), 200);

  expect(await pull(eu, alice)).toBe(401);
  expect((await eu.admin.api("GET", "users")).body.toString()).not.toMatch(/"logins":[1-9]/);
  await expectRefused(underWay, /not started here/);
  expectStatus(await post(eu, "terminal/check", typed), 403);
});
