/** Single sign-on with a real browser, provider and skopeo. People log in at eu, and ap is far away. */
import { execFile } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import type { Browser, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { type Lab, startLab } from "../../cluster-sim/lab/lab.ts";
import { ADMIN_PASSWORD, basic } from "../integration/accounts/secured-node.ts";
import { CLIENT_SECRET, SsoProvider } from "../integration/accounts/sso-provider.ts";
import { axeFindings, launchBrowser } from "../support/clients/browser.ts";
import { type Typed, type } from "../support/clients/cli-session.ts";
import { startTerminal } from "../support/clients/sso-terminal.ts";
import { eventually } from "../support/eventually.ts";
import { needs } from "../support/runner/requirements.ts";

const BCRYPT_HASH = "$2b$04$7RW8o2T9WMtcy7FXiY7N3up8M3LTbgwNqq3UUqrZLYOw3tETuPbH2";
const stack = new AsyncDisposableStack();
/** Uncaught errors, breaches of the content security policy, and requests elsewhere or with a token in the address. */
const incidents: string[] = [];
let provider: SsoProvider;
let browser: Browser;
let lab: Lab;
let eu: string;
let ap: string;

async function cli(who: string, line: string, input = ""): Promise<Typed> {
  const environment = { MERIDIAN_SERVER: eu, DOCKER_CONFIG: join(lab.dataDirectory, who) };
  const typed = await type(line.split(" "), { environment, input });
  expect(typed.exitCode, typed.err).toBe(0);
  return typed;
}

async function applyAccess(sections: object): Promise<void> {
  const file = join(lab.dataDirectory, "access.yaml");
  await writeFile(file, JSON.stringify({ name: "platform", ...sections }));
  await cli("admin", `access apply ${file} --yes`);
}

async function openAsAdmin(path: string): Promise<Page> {
  const page = await open(`http://${eu}/#/${path}`);
  await page.getByLabel("Name").fill("admin");
  await page.getByLabel("Password").fill(ADMIN_PASSWORD);
  await page.getByRole("button", { name: "Log in", exact: true }).click();
  return page;
}

async function open(url: string): Promise<Page> {
  const page = await browser.newPage({ reducedMotion: "reduce" });
  page.on("pageerror", (error) => incidents.push(error.message));
  page.on("console", (line) => /Content Security|Trusted/.test(line.text()) && incidents.push(line.text()));
  page.on(
    "request",
    (request) => /^http:\/\/127\.0\.0\.1:(?!.*eyJhbGci)/.test(request.url()) || incidents.push(request.url()),
  );
  await page.goto(url);
  return page;
}

async function logInAs(subject: string, page: Page, button: string): Promise<void> {
  await page.getByRole("button", { name: button }).click();
  await page.getByLabel("Subject").fill(subject);
  await page.getByRole("button", { name: "Continue" }).click();
}

async function statusAt(host: string, path: string, headers = {}): Promise<number> {
  const response = await fetch(`http://${host}${path}`, { headers });
  await response.body?.cancel();
  return response.status;
}

describe("single sign-on", needs("chromium"), () => {
  beforeAll(async () => {
    provider = stack.use(await SsoProvider.start());
    provider.people.set("1001", { email: "alice@example.com", groups: ["payments"] });
    lab = await startLab({
      regions: ["eu", "ap"],
      configure: async (_node, folder) => {
        const adminPasswordFile = join(folder, "password");
        await writeFile(adminPasswordFile, ADMIN_PASSWORD);
        const htpasswdFile = join(folder, "htpasswd");
        await writeFile(htpasswdFile, `admin:${BCRYPT_HASH}\n`);
        return {
          insecure: true,
          auth: { adminPasswordFile, htpasswdFile },
        };
      },
    });
    stack.defer(async () => await lab.stop());
    [eu, ap] = [lab.node("eu").registry, lab.node("ap").registry];
    provider.register(`http://${eu}`);
    browser = stack.use(await launchBrowser());
    for (const host of [eu, ap]) await eventually(async () => (await statusAt(host, "/token")) === 200, 60_000);
    await cli("admin", "login -u admin --password-stdin", ADMIN_PASSWORD);
    await cli("admin", "secret set sso-client", CLIENT_SECRET);
    await applyAccess({ sso: provider.section });
    await cli("admin", "access grant group:payments pull payments/**");
    for (const repo of ["payments/api", "research/model"]) await cli("admin", `push sample:hello ${eu}/${repo}:v1`);
  }, 180_000);
  beforeEach(() => {
    provider.refusedScopes = [];
  });
  afterEach(() => expect(incidents.splice(0)).toEqual([]));
  afterAll(async () => await stack.disposeAsync());

  test("a person logs in at eu, sees only the group's repositories, and logs out of all regions", async () => {
    const page = await open(`http://${eu}/#/login`);
    await logInAs("stranger", page, "Log in with single sign-on");
    await page.getByText("the provider answered access_denied").waitFor();
    expect(await axeFindings(page)).toEqual([]);

    await logInAs("1001", page, "Log in with single sign-on");
    await page.getByRole("link", { name: "payments/api" }).waitFor();

    expect(await page.getByText("research").count()).toBe(0);
    expect(page.url()).toBe(`http://${eu}/#/repositories`);
    const authorization = `Bearer ${await page.evaluate<string>("localStorage.getItem('meridian.token')")}`;
    expect(await statusAt(ap, "/v2/", { authorization })).toBe(200);

    await page.getByRole("button", { name: "Log out" }).click();
    await eventually(async () => (await statusAt(ap, "/v2/", { authorization })) === 401, 20_000);
  });

  test("a person without a grant finds their name and no refusal, and the overview once they have one", async () => {
    provider.people.set("1002", { email: "bob@example.com", groups: [] });
    const page = await open(`http://${eu}/`);
    const refused: string[] = [];
    page.on("response", (response) => response.status() === 403 && refused.push(response.url()));
    await logInAs("1002", page, "Log in with single sign-on");
    await page.getByRole("heading", { name: "You have no permissions yet" }).waitFor();
    const name = await page.getByRole("main").getByText("bob@example.com~").innerText();

    expect(await axeFindings(page)).toEqual([]);
    const tabs = page.getByRole("navigation", { name: "Pages" }).getByRole("link");
    expect(await tabs.allInnerTexts()).toEqual(["Overview", "Repositories", "Vulnerabilities", "Access"]);
    await page.getByRole("link", { name: "Browse the public repositories" }).click();
    await page.getByText("There is no repository that you may pull").waitFor();
    await page.getByRole("link", { name: "Access" }).click();
    await page.getByRole("button", { name: "New password for Docker" }).waitFor();
    await page.getByRole("link", { name: "Overview" }).click();

    await cli("admin", `access grant ${name} pull research/**`);
    await page.getByRole("main").getByText("ap-1").first().waitFor();
    expect(refused).toEqual([]);
  });

  test("the provider's answer logs no other browser in", async () => {
    const first = await open(`http://${eu}/`);
    const leaving = first.waitForRequest((request) => request.url().startsWith(provider.config.issuer));
    await first.getByRole("button", { name: "Log in with single sign-on" }).click();

    const other = await open(await provider.logIn((await leaving).url(), "1001"));

    await other.getByText("This login was not started in this tab").waitFor();
    expect(other.url()).toBe(`http://${eu}/#/login`);
  });

  test("a person confirms the terminal's code in the console, although the provider refuses a scope", async () => {
    provider.refusedScopes = ["groups"];
    const { url, code, ended } = await startTerminal(eu, { DOCKER_CONFIG: join(lab.dataDirectory, "terminal") });
    const page = await open(`${url}&code=${code}`);
    expect(await page.getByLabel("Code").inputValue()).toBe("");
    await page.getByLabel("Code").fill("BBBB-BBBB");
    await page.getByRole("button", { name: "Confirm" }).click();
    await page.getByText("this is not the code").waitFor();
    expect(await axeFindings(page)).toEqual([]);

    await page.getByLabel("Code").fill(code);
    await logInAs("1001", page, "Confirm");

    await page.getByText("Your terminal logs in as alice@example.com~").waitFor();
    expect((await ended).out).toContain(`logged in to ${eu} as alice@example.com~`);
  });

  test("a person gets a password for Docker in the console, and revokes it for all regions", async () => {
    const page = await open(`http://${eu}/#/access`);
    await logInAs("1001", page, "Log in with single sign-on");
    await page.getByLabel("Used on").fill("laptop");
    await page.getByRole("button", { name: "New password for Docker" }).click();
    const authorization = basic("alice", await page.getByText(/^mst_/).innerText());
    expect(await axeFindings(page)).toEqual([]);
    expect(await statusAt(ap, "/v2/payments/api/tags/list", { authorization })).toBe(200);

    await page.getByRole("button", { name: "Close" }).click();
    await page.getByRole("button", { name: "Revoke laptop" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Revoke" }).click();

    await eventually(async () => (await statusAt(ap, "/v2/", { authorization })) === 401, 20_000);
  });

  test("the list of users has admin of the password file and admin of the htpasswd file", async () => {
    const page = await openAsAdmin("access");
    const users = page.getByRole("region", { name: "Users" });
    await users.getByText("from htpasswd").waitFor();

    expect(await users.getByText("admin", { exact: true }).count()).toBe(2);
  });

  test("the login page follows the section, and a person's page notices that it has ended their login", async () => {
    const page = await open(`http://${eu}/#/access`);
    await logInAs("1001", page, "Log in with single sign-on");
    await page.getByLabel("Used on").waitFor();
    const button = page.getByRole("button", { name: "Log in with single sign-on" });

    await applyAccess({ sso: {} });
    await page.getByText("Your session has ended").waitFor();
    expect(await button.count()).toBe(0);

    await applyAccess({ sso: provider.section });
    await button.waitFor();
  }, 30_000);

  test("the Access page lists the rules in force in their order, as text, also on a phone", async () => {
    const markup = `<img src=x onerror=alert(1)>${"long".repeat(40)}`;
    const rule = { issuer: provider.config.issuer, audience: "registry.example.com" };
    const grants = [{ allow: ["pull", "push"], match: "ci/{repository}" }];
    const oidc = [
      { ...rule, name: "release", claims: { ref: "refs/heads/main", sub: markup }, session: "15m" },
      { ...rule, name: "builds", claims: { repository_owner_id: "4711" }, grants },
    ];
    await applyAccess({ oidc, sso: { ...provider.section, require: { groups: ["payments", markup] } } });
    const page = await openAsAdmin("access");
    const [rules, signOn] = ["OIDC rules", "Single sign-on"].map((name) => page.getByRole("region", { name }));
    await rules?.getByText("section of the access file platform").waitFor();

    expect(await rules?.locator("tbody tr").allInnerTexts()).toEqual([
      expect.stringMatching(/^1\. release.*<img src=x/s),
      expect.stringMatching(/^2\. builds.*ci\/\{repository\}\s+pull\s+push/s),
    ]);
    expect(await signOn?.innerText()).toMatch(/with the secret sso-client.*<img src=x.*8h/s);
    expect(await axeFindings(page)).toEqual([]);
    await page.setViewportSize({ width: 360, height: 740 });
    expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(360);
  });

  test("after login --sso, skopeo pulls in ap, without the provider", needs("skopeo"), async () => {
    const url = provider.nextDeviceUrl();
    const [{ err }] = await Promise.all([
      cli("alice", `login ${eu} --sso --also ${ap}`).then(async (typed) => {
        // Sooner than the login can have been replicated.
        expect((await cli("alice", `whoami ${ap}`)).out).toMatch(/^alice@example\.com~/);
        return typed;
      }),
      url.then(async (address) => await logInAs("1001", await open(address), "Confirm")),
    ]);
    provider.isDown = true;
    const pull = async (repo: string): Promise<string> => {
      const line = `--insecure-policy copy --src-tls-verify=false --authfile alice/config.json docker://${ap}/${repo}:v1 dir:pulled`;
      return await promisify(execFile)("skopeo", line.split(" "), { cwd: lab.dataDirectory }).then(
        () => "pulled",
        String,
      );
    };

    expect(err).toContain(`open ${await url} in a browser`);
    expect(await pull("payments/api")).toBe("pulled");
    expect(await pull("research/model")).toContain("denied");
  });
});
