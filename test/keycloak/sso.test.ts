/** The client has no device flow, and the realm has a scope `groups` that was made for another application. */
import { execFile } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Lab, startLab } from "../../cluster-sim/lab/lab.ts";
import { ADMIN_PASSWORD } from "../integration/accounts/secured-node.ts";
import { launchBrowser } from "../support/clients/browser.ts";
import { type } from "../support/clients/cli-session.ts";
import { startTerminal, type Terminal } from "../support/clients/sso-terminal.ts";
import { eventually } from "../support/eventually.ts";
import { reservedPort } from "../support/reserved-port.ts";
import { startKeycloak } from "./keycloak.ts";

const CLIENT_SECRET = "a secret with + and %";
const stack = new AsyncDisposableStack();
let browser: Browser;
let lab: Lab;
let eu: string;
let ap: string;
let issuer: string;

function realmFor(origin: string): object {
  const person = (username: string, group: string) => ({
    username,
    enabled: true,
    email: `${username}@example.com`,
    emailVerified: true,
    firstName: username,
    lastName: username,
    groups: [group],
    credentials: [{ type: "password", value: "password" }],
  });
  const config = { "claim.name": "groups", "full.path": "true", "id.token.claim": "true" };
  const client = {
    clientId: "meridian",
    secret: CLIENT_SECRET,
    redirectUris: [`${origin}/sso/callback`],
    attributes: { "oauth2.device.authorization.grant.enabled": "false" },
    protocolMappers: [
      { name: "groups", protocol: "openid-connect", protocolMapper: "oidc-group-membership-mapper", config },
    ],
  };
  return {
    realm: "acme",
    enabled: true,
    // A realm that lists scopes gets the usual ones only with this.
    attributes: { CreateDefaultClientScopes: "true" },
    clientScopes: [{ name: "groups", protocol: "openid-connect" }],
    groups: [{ name: "engineering", subGroups: [{ name: "payments" }] }, { name: "sales" }],
    clients: [client],
    users: [person("alice", "/engineering/payments"), person("sam", "/sales")],
  };
}

function environmentOf(who: string): Readonly<Record<string, string>> {
  return { MERIDIAN_SERVER: eu, DOCKER_CONFIG: join(lab.dataDirectory, who) };
}

async function asAdmin(line: string, input = ADMIN_PASSWORD): Promise<string> {
  const { exitCode, out, err } = await type(line.split(" "), {
    environment: environmentOf("admin"),
    input,
  });
  expect(exitCode, err).toBe(0);
  return out;
}

async function admitOnly(...groups: readonly string[]): Promise<void> {
  const sso = { issuer, clientId: "meridian", clientSecret: "sso-client", require: { email: "*@example.com", groups } };
  const file = join(lab.dataDirectory, "access.yaml");
  await writeFile(file, JSON.stringify({ name: "platform", sso }));
  await asAdmin(`access apply ${file} --yes`);
}

async function confirmAs(username: string, { url, code }: Terminal): Promise<Page> {
  const page = await browser.newPage();
  page.setDefaultTimeout(300_000);
  await page.goto(url);
  await page.getByLabel("Code").fill(code);
  await page.getByRole("button", { name: "Confirm" }).click();
  await page.locator("#username").fill(username);
  await page.locator("#password").fill("password");
  await page.locator("#kc-login").click();
  return page;
}

async function pullInAp(who: string, repo: string): Promise<string> {
  const line = `--insecure-policy copy --src-tls-verify=false --authfile ${who}/config.json docker://${ap}/${repo}:v1 dir:pulled`;
  return await promisify(execFile)("skopeo", line.split(" "), { cwd: lab.dataDirectory }).then(() => "pulled", String);
}

beforeAll(async () => {
  const port = await reservedPort();
  issuer = `http://127.0.0.1:${port}/realms/acme`;
  lab = await startLab({
    regions: ["eu", "ap"],
    configure: async (_node, folder) => {
      const adminPasswordFile = join(folder, "password");
      await writeFile(adminPasswordFile, ADMIN_PASSWORD);
      return { insecure: true, auth: { adminPasswordFile } };
    },
  });
  stack.defer(async () => await lab.stop());
  [eu, ap] = [lab.node("eu").registry, lab.node("ap").registry];
  stack.use(await startKeycloak(port, realmFor(`http://${eu}`)));
  await eventually(async () => (await fetch(`${issuer}/.well-known/openid-configuration`)).ok, 300_000);
  browser = stack.use(await launchBrowser());
  await asAdmin("login -u admin --password-stdin");
  await asAdmin("secret set sso-client", CLIENT_SECRET);
  await admitOnly("/engineering/*");
  await asAdmin("access grant group:/engineering/payments pull payments/**");
  await asAdmin("access grant group:/engineering pull research/**");
  for (const repo of ["payments/api", "research/model"]) await asAdmin(`push sample:hello ${eu}/${repo}:v1`);
});
afterAll(async () => await stack.disposeAsync());

test("the provider has no device flow for this client, and refuses a scope that it publishes", async () => {
  const post = async (path: string, json: object): Promise<Response> =>
    await fetch(`http://${eu}/api/v1/sso/${path}`, { method: "POST", body: JSON.stringify(json) });
  const [, url = ""] = /"url":"([^"]+)"/.exec(await (await post("browser", { origin: `http://${eu}` })).text()) ?? [];

  expect(await (await post("device", {})).text()).toContain("the provider answered unauthorized_client");
  expect((await fetch(url, { redirect: "manual" })).headers.get("location")).toContain("error=invalid_scope");
});

test("a person logs in on the command line, and skopeo pulls in another region, but not with the parent group's rights", async () => {
  const terminal = await startTerminal(`${eu} --also ${ap}`, environmentOf("alice"));
  await (await confirmAs("alice", terminal)).getByText("Code confirmed").waitFor();

  expect((await terminal.ended).out).toContain(`logged in to ${eu} as alice@example.com~`);
  expect(await pullInAp("alice", "payments/api")).toBe("pulled");
  expect(await pullInAp("alice", "research/model")).toContain("denied");
});

test("a person outside require is refused, and gets no account", async () => {
  const terminal = await startTerminal(eu, environmentOf("sam"));
  await (await confirmAs("sam", terminal)).getByText("sso.require is not met for groups").waitFor();

  expect(await terminal.interrupt()).toMatchObject({ exitCode: 130, out: "" });
  expect(await asAdmin("user list")).not.toContain("sam@");
});

test("a stricter require ends a login in the other region, once it no longer admits the person", async () => {
  const terminal = await startTerminal(`${eu} --also ${ap}`, environmentOf("alice"));
  await confirmAs("alice", terminal);
  await terminal.ended;

  await admitOnly("/engineering/payments");
  expect(await pullInAp("alice", "payments/api")).toBe("pulled");
  await admitOnly("/engineering/research");
  await eventually(async () => (await pullInAp("alice", "payments/api")).includes("invalid username/password"), 30_000);
});
