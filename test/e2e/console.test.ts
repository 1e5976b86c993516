/** The console in a real browser, against one lab with accounts. Each test goes on from where the last one ended. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Locator, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { startControl } from "../../cluster-sim/lab/control.ts";
import { type Lab, startLab } from "../../cluster-sim/lab/lab.ts";
import { Load } from "../../cluster-sim/lab/load.ts";
import { createLoadClient } from "../../nodes/cli/lab/load-client.ts";
import { AccountClient, ADMIN_PASSWORD, basic } from "../integration/accounts/secured-node.ts";
import { axeFindings, launchBrowser } from "../support/clients/browser.ts";
import { jsonOf } from "../support/clients/registry-client.ts";
import { eventually } from "../support/eventually.ts";
import {
  artifact,
  type Content,
  config,
  descriptorOf,
  EMPTY,
  image,
  index,
  layer,
} from "../support/fixtures/oci-fixtures.ts";
import { needs } from "../support/runner/requirements.ts";

const MARKUP = '<img src="x" onerror="document.title=1"><b>bold</b>';
const EAGER = 'replication:\n  - match: "**"\n    regions: { "*": eager }\n';
const DESKTOP = { width: 1280, height: 800 };
const PHONE = { width: 360, height: 740 };

const stack = new AsyncDisposableStack();
/** Uncaught errors, breaches of the content security policy, and requests to other origins. */
const incidents: string[] = [];
let lab: Lab;
let page: Page;
let eu: AccountClient;
let us: AccountClient;

const card = (name: string): Locator => page.getByRole("region", { name, exact: true });
const button = (name: string | RegExp, within: Page | Locator = page): Locator =>
  within.getByRole("button", { name, exact: true });

async function sees(text: string, within: Page | Locator = page): Promise<void> {
  await within.getByText(text).first().waitFor();
}

async function push(client: AccountClient, name: string, seed: string): Promise<Content> {
  const [repo = "", tag = ""] = name.split(":");
  const pushed = image({ config: config(seed), layers: [layer(seed)], fields: { annotations: { note: MARKUP } } });
  await client.pushManifest(repo, tag, pushed, [config(seed), layer(seed)]);
  return pushed;
}

async function listedTags(): Promise<string[]> {
  return await page.locator("tbody strong").allInnerTexts();
}

async function submit(within: Page | Locator, fields: Readonly<Record<string, string>>): Promise<void> {
  for (const [label, value] of Object.entries(fields)) await within.getByLabel(label, { exact: true }).fill(value);
  await page.keyboard.press("Enter");
}

/** Checks the page in light on a desktop, and in dark on a phone. */
async function expectAccessible(): Promise<void> {
  await page.getByRole("progressbar").first().waitFor({ state: "detached" });
  expect.soft(await axeFindings(page)).toEqual([]);
  await Promise.all([page.emulateMedia({ colorScheme: "dark" }), page.setViewportSize(PHONE)]);
  expect.soft(await axeFindings(page, "color-contrast")).toEqual([]);
  expect.soft(await page.evaluate("document.documentElement.scrollWidth")).toBe(PHONE.width);
  await Promise.all([page.emulateMedia({ colorScheme: "light" }), page.setViewportSize(DESKTOP)]);
}

async function adminOf(region: string): Promise<AccountClient> {
  const port = Number(lab.node(region).registry.split(":")[1]);
  const client = stack.adopt(new AccountClient(port, basic("admin", ADMIN_PASSWORD)), (opened) => opened.close());
  await eventually(async () => (await client.get("/token")).status === 200, 60_000);
  return client;
}

describe("the console", needs("chromium"), () => {
  beforeAll(async () => {
    lab = await startLab({
      latencies: "none",
      configure: async (_node, folder) => {
        await writeFile(join(folder, "password"), ADMIN_PASSWORD);
        return { insecure: true, auth: { adminPasswordFile: join(folder, "password") } };
      },
    });
    stack.defer(async () => await lab.stop());
    const load = new Load(lab, createLoadClient());
    stack.defer((await startControl(lab.ports.control, { lab, load, onDown: () => undefined })).close);
    const baseURL = `http://${lab.node("eu").registry}/`;
    page = await stack.use(await launchBrowser()).newPage({ baseURL, viewport: DESKTOP, reducedMotion: "reduce" });
    page.on("pageerror", (error) => incidents.push(error.message));
    page.on("console", (line) => /Content Security|Trusted/.test(line.text()) && incidents.push(line.text()));
    page.on("request", (request) => request.url().startsWith(baseURL) || incidents.push(request.url()));
    [eu, us] = await Promise.all([adminOf("eu"), adminOf("us")]);
  });
  afterEach(() => expect(incidents.splice(0)).toEqual([]));
  afterAll(async () => await stack.disposeAsync());

  test("is served to browsers only, under a strict policy, with less than 150 KB of script", async () => {
    const html = await us.get("/", { Accept: "text/html" });
    const script = await us.get("/assets/console.js", { "Accept-Encoding": "gzip" });

    expect(html.headers["content-security-policy"]).toMatch(/^default-src 'none'; script-src 'self';/);
    expect((await us.get("/", { Accept: "*/*" })).body.toString()).toContain("Meridian: node us-1 in region us.");
    expect(script.headers["content-encoding"]).toBe("gzip");
    expect(script.body.length).toBeLessThan(150_000);
    expect((await us.get("/", { Accept: "text/html", "If-None-Match": String(html.headers["etag"]) })).status).toBe(
      304,
    );
    expect((await us.get("/assets/main.ts")).status).toBe(404);
  });

  test("asks for a login, refuses a wrong password, and then shows how to push", async () => {
    await page.goto("#/login");
    await submit(page, { Name: "admin", Password: "wrong" });
    await page.getByRole("alert").waitFor();
    await expectAccessible();
    await submit(page, { Password: ADMIN_PASSWORD });

    await sees(`meridian push sample:hello ${lab.node("eu").registry}/hello:v1`);
  });

  test("shows a push to another region without a reload, and finds it by name", async () => {
    await push(us, "private/billing:v1", "billing");
    await push(us, "team/app:v1", "first");
    await sees("team/app");
    await expectAccessible();

    await page.keyboard.type("/BILL");
    // The debounce can end between two keys, so a filtered list does not prove that the whole text was searched.
    await page.waitForURL(/\?text=BILL$/);
    await page.getByText("team/app").waitFor({ state: "detached" });
    await page.getByText("private/billing").click();

    await page.getByRole("img", { name: "us: resident" }).waitFor();
    for (const text of ["linux/amd64", "by admin in us"]) await sees(text);
    await expectAccessible();
  });

  test("shows an image with its SBOM, and markup in an annotation as text", async () => {
    const sbom = artifact(await push(eu, "team/app:v1", "second"), "application/spdx+json");
    await eu.pushManifest("team/app", sbom.digest, sbom, [EMPTY]);
    await page.goto("#/repositories/team/app:v1");

    expect(await card("Annotations").getByRole("definition").textContent()).toBe(MARKUP);
    expect(await page.locator("main img, main b").count()).toBe(0);
    await page.getByRole("link", { name: "SBOM" }).waitFor();
    await sees(layer("second").digest.slice(7, 19), card("Layers"));
    await expectAccessible();
  });

  test("rolls a tag back", async () => {
    await button("Roll back").click();
    await button("Roll back", page.getByRole("dialog")).click();

    await sees(layer("first").digest.slice(7, 19), card("Layers"));
    await expect
      .poll(async () => (await us.getManifest("team/app", "v1")).body.toString())
      .toContain(layer("first").digest);
  });

  test("finds a deleted repository by its name, and undeletes one image and then the rest", async () => {
    for (const tag of ["v1", "v2"]) await push(us, `team/gone:${tag}`, tag);
    await us.api("DELETE", "repositories/team/gone/images");
    await page.goto("#/repositories");
    await submit(page, { "Search repositories": "team/gone" });
    await page.getByRole("link", { name: "Deleted images of team/gone" }).click();
    await button("Undelete v1").waitFor();
    await expectAccessible();

    await button("Undelete v1").click();
    await button("Undelete", page.getByRole("dialog")).click();
    await button("Undelete v1").waitFor({ state: "detached" });
    await push(eu, "team/gone:v2", "newer");
    await button("Undelete all").click();
    await button("Undelete all", page.getByRole("dialog")).click();

    await sees("The tag v2 was not restored");
    await sees("Nothing to restore");
    await expectAccessible();
    expect((await us.getManifest("team/gone", "v1")).status).toBe(200);
  });

  test("shows a pull in another region, and does not claim that an index used through its child has none", async () => {
    const child = await push(eu, "team/pulled:v1", "child");
    await eu.pushManifest("team/pulled", "v1", index([child]));
    await eu.getManifest("team/pulled", child.digest);
    const lastPull = page.locator('[data-label="Last pull"]');
    await page.goto("#/repositories/team/pulled");
    expect(await lastPull.innerText()).toBe("none known");

    await eventually(async () => (await us.getManifest("team/pulled", "v1")).status === 200);
    await page.reload();
    await lastPull.locator("time").waitFor();
  });

  test("names the line of a mistake in a policy, keeps the draft, plans it and applies it", async () => {
    const editor = page.getByLabel("Policy as YAML");
    await page.goto("#/policy");
    await editor.fill(EAGER.replace("eager", "eagre"));
    await button("Line 3").waitFor();
    await editor.fill(EAGER);
    await page.reload();
    await button("Plan").click();
    await card("Plan")
      .getByRole("cell", { name: /\d images?, \d/ })
      .first()
      .waitFor();
    await card("Plan").getByRole("columnheader", { name: "So far, planned" }).waitFor();
    await expectAccessible();
    await button("Apply").click();

    await card("Version 1").waitFor();
    expect(jsonOf(await us.api("GET", "policies"))).toMatchObject({ current: { text: EAGER, actor: "admin" } });
  });

  test("shows what each rule of a draft covers, and warns of a protection that covers nothing", async () => {
    await page.getByLabel("Policy as YAML").fill('immutable: [{ match: "taem/**" }, { match: team/app }]');
    await button("Plan").click();

    await sees('immutable rule 1 (taem/**) covers no repository; did you mean "team/**"?');
    await sees("immutable rule 2 (team/app) covers 1 repository");
    await expectAccessible();
    await button("Discard").click();
  });

  test("goes back to an earlier policy", async () => {
    await eu.api("PUT", "policies", { text: "replication: []\n" });
    await page.reload();
    await button("Roll back to version 1").click();
    await button("Apply").click();

    await sees("Version 3 is active");
    expect(jsonOf(await us.api("GET", "policies"))).toMatchObject({ current: { text: EAGER, rollbackOf: 1 } });
  });

  test("lists tags newest first with their verdict and quota, and sorts them from the keyboard", async () => {
    const rules = `immutable: [{ match: team/web, tags: v1 }]
quotas: [{ match: "team/**", size: 40KiB }, { match: "private/**", size: 1GiB }]
security: [{ match: team/web, unscanned: block }]`;
    await eu.api("PUT", "policies", { text: EAGER + rules });
    for (const tag of ["v1", "beta", "edge"]) await push(eu, `team/web:${tag}`, tag);
    await page.goto("#/repositories/team/web");
    await expect.poll(listedTags).toEqual(["edge", "beta", "v1"]);
    for (const text of ["blocked", "not scanned", "Quota of team/**"]) await sees(text);
    await expectAccessible();

    await button("Tag").press("Enter");
    await expect.poll(listedTags).toEqual(["beta", "edge", "v1"]);
  });

  test("deletes neither an immutable tag, nor one that has moved since the question", async () => {
    await button("Delete edge").click();
    expect(await button("Delete v1").count()).toBe(0);
    await sees("Only the tag edge is deleted");
    const moved = await push(us, "team/web:edge", "beta");
    await button("Delete tag").click();

    await sees("The tag edge has moved", page.getByRole("alert"));
    const names = await eu.api("GET", `repositories/team/web/manifests/${moved.digest}/names`);
    expect(jsonOf(names)).toEqual({ tags: ["beta", "edge"] });
  });

  test("deletes an image only with the tags that the question named, and undoes it", async () => {
    const ask = async (named: string): Promise<void> => {
      await button("Delete beta").press("Enter");
      await page.getByRole("dialog").waitFor();
      await page.keyboard.press("Space");
      await sees(named, page.getByRole("dialog"));
    };
    await ask("with 2 tags: beta, edge");
    await expectAccessible();
    await push(us, "team/web:late", "beta");
    await button("Delete image").click();
    await sees("nothing was deleted", page.getByRole("alert"));

    await ask("with 3 tags: beta, edge, late");
    await button("Delete image").click();
    await expect.poll(listedTags).toEqual(["v1"]);
    // An event can refresh the list before the answer to the delete has brought the button.
    await page.getByRole("status").filter({ hasText: "The image" }).getByRole("button", { name: "Undo" }).waitFor();
    await page.keyboard.press("Tab");
    await page.keyboard.press("Enter");

    await expect.poll(listedTags).toEqual(["beta", "edge", "late", "v1"]);
  });

  test("deletes a tag from its page, and does not claim an undo once the tag is taken", async () => {
    await page.goto("#/repositories/team/web:late");
    await button("Delete").click();
    await button("Delete tag").click();
    await sees("The tag late was deleted");
    await push(eu, "team/web:late", "late");
    await button("Undo").click();

    await sees("The tag late was not restored: it now points to");
  });

  test("names the index that the delete of a platform breaks, in the question and in the result", async () => {
    await eu.pushManifest("team/multi", "release", index([await push(eu, "team/multi:arm", "arm")]));
    await page.goto("#/repositories/team/multi:arm");
    await button("Delete").click();
    await page.getByLabel("Delete the image too").check();
    await sees("This breaks the index team/multi:release", page.getByRole("dialog"));
    await button("Delete image").click();

    await sees("This broke the index team/multi:release");
    await button("Undo").click();
    await page.getByText("This broke").waitFor({ state: "detached" });
  });

  test("deletes several tags after one question, says which stay and why, and undoes it", async () => {
    await page.goto("#/repositories/team/web?sort=name");
    await sees("immutable", page.getByRole("row", { name: /v1/ }));
    await page.getByLabel("Select this page").check();
    await page.getByLabel("Select late").uncheck();
    await button("Delete 2 tags").click();
    await sees("beta, edge", page.getByRole("dialog"));
    await push(eu, "team/web:edge", "edge");
    await button("Delete 2 tags", page.getByRole("dialog")).click();

    await sees("Deleted 1 tag; 1 refused");
    await sees("it has moved to another image meanwhile");
    await expect.poll(listedTags).toEqual(["edge", "late", "v1"]);
    await expectAccessible();
    await button("Undo").click();
    await expect.poll(listedTags).toEqual(["beta", "edge", "late", "v1"]);
  });

  test("lists the image that a tag has left behind, and deletes it", async () => {
    const short = (await push(eu, "team/left:v1", "left behind")).digest.slice(7, 19);
    await push(eu, "team/left:v1", "in its place");
    await page.goto("#/repositories/team/left");
    await page.getByRole("link", { name: "Untagged images" }).click();
    await expect.poll(listedTags).toEqual([short]);
    await expectAccessible();

    await page.getByLabel(`Select ${short}`).check();
    await button("Delete 1 image").click();
    await button("Delete 1 image", page.getByRole("dialog")).click();
    await sees("No untagged image");
  });

  test("groups repositories by their first part, and sorts a group by size", async () => {
    await page.goto("#/repositories");
    await expect.poll(listedTags).toEqual(["private/billing", "team/"]);
    await expectAccessible();

    await page.getByRole("link", { name: "team/", exact: true }).click();
    await button("Size").click();
    await expect.poll(async () => (await listedTags())[0]).toBe("team/web");
  });

  test("names BuildKit's attestation after the platform that it describes", async () => {
    const [app, provenance] = [await push(eu, "private/built:v1", "built"), await push(eu, "private/built:v1", "slsa")];
    const annotations = { "vnd.docker.reference.digest": app.digest };
    const entries = [
      { ...descriptorOf(app), platform: { os: "linux", architecture: "arm64" } },
      { ...descriptorOf(provenance), platform: { os: "unknown", architecture: "unknown" }, annotations },
    ];
    await eu.pushManifest("private/built", "v1", index(entries));
    await page.goto("#/repositories/private/built:v1");

    await sees("Build attestation for linux/arm64", card("Platforms"));
  });

  test("shows stored bytes, quotas and the collection of every node", async () => {
    await eu.api("POST", "gc/run");
    await page.getByRole("link", { name: "Storage" }).click();

    await sees("KiB", card("Usage"));
    await sees("KiB", page.locator('[data-label="Required"]'));
    await sees("%)", card("Largest repositories"));
    await sees("private/**", card("Quotas"));
    for (const node of ["eu-1", "us-1", "ap-1"]) await sees(node, card("Garbage collection"));
    await expectAccessible();
  });

  test("cuts a region off from the diagram, heals it, and shows the conflict that arose", async () => {
    await page.goto("#/");
    await button(/^ap ⇄ us: [\d.]+ m?s/).waitFor();
    await expect
      .poll(
        async () =>
          await card("Nodes")
            .getByText(/free\s+of/)
            .count(),
      )
      .toBe(3);
    await button("us-1: healthy").click();
    await button("Isolate").click();
    await button(/^eu ⇄ us: partitioned/).waitFor();
    await Promise.all([push(eu, "team/app:v2", "in eu"), push(us, "team/app:v2", "in us")]);
    await sees("us-1 is unreachable", card("Needs attention"));
    await sees("unreachable", card("Lag"));
    await sees("eu-1 cannot reach us-1. Changes made there", page.getByRole("note"));
    expect(await page.getByRole("banner").locator(".badge").innerText()).toBe("May be behind");
    await expectAccessible();

    await page.goto("#/repositories/team/web");
    await sees("This page may be behind.");
    expect(await page.locator('[data-label="Last pull"]').first().innerText()).toBe("unknown");
    await page.goto("#/");

    await button("Heal all links").click();

    await button(/^eu ⇄ us: [\d.]+ m?s/).waitFor();
    await expect.poll(async () => await card("Lag").getByText("in sync").count()).toBe(6);
    await sees("Live", page.getByRole("banner"));
    expect(await page.getByRole("note").count()).toBe(0);
    await card("Needs attention").getByRole("listitem").filter({ hasText: "1 tag conflict" }).getByRole("link").click();
    await sees("lost a conflict", card("History"));
    await button("Keep").click();
    await button("Keep", page.getByRole("dialog")).click();
    await expect.poll(async () => jsonOf(await eu.api("GET", "conflicts"))).toEqual({ conflicts: [] });
  });

  test.each([{ Origin: "https://example.com" }, { Host: "example.com:5000" }])(
    "takes no lab command with %o",
    async (headers) => {
      const reply = await eu.post("/api/v1/lab/command", { headers, body: '{"words":["cut","eu","us"]}' });

      expect([reply.status, lab.isWhole()]).toEqual([403, true]);
    },
  );

  test("adds a user, a grant, and a robot whose token works", async () => {
    await page.goto("#/access");
    await submit(card("Users"), { Name: "dev", Password: "pässword of dev" });
    await sees("dev was added");
    await submit(card("Grants"), { Account: "dev", Repositories: "team/**" });
    await sees("team/**", card("Grants"));
    await submit(card("Robots"), { Name: "ci" });
    const token = await page.getByRole("dialog").getByRole("code").innerText();
    await page.keyboard.press("Escape");

    expect(jsonOf(await eu.get("/api/v1/whoami", { Authorization: basic("ci", token) }))).toMatchObject({ name: "ci" });
    await expectAccessible();
  });

  test("pages through the audit log, newest first", async () => {
    for (let count = 1; count <= 25; count++) await eu.access(`grant ci pull audited/${count}`);
    await page.getByRole("link", { name: "Audit" }).click();
    await sees("audited/25", page.locator("tbody tr").first());
    await expectAccessible();

    await page.getByRole("link", { name: "Next page" }).click();
    await sees("robot.add", page.locator("tbody"));
  });

  test("finds an entry of the audit log that is not on its first page", async () => {
    await page.goto("#/audit");
    await submit(page, { "From (UTC)": "2001-01-01T00:00", Actor: "admin", Action: "robot" });

    await expect.poll(async () => await page.locator("tbody code").allInnerTexts()).toEqual(["robot.add"]);
    await submit(page, { Actor: "dev" });
    await sees("No entry matches");
  });

  test("lists its own rollback in the audit log, unless images are hidden", async () => {
    await page.goto("#/audit?action=image.rollback");
    await sees("team/app:v1", page.locator("tbody"));

    await page.getByLabel("Hide images").check();
    await button("Filter").click();
    await sees("No entry matches");
  });

  test("shows a user neither a private repository nor controls beyond the user's rights", async () => {
    await button("Log out").click();
    await button("Log in").waitFor();
    await submit(page, { Name: "dev", Password: "pässword of dev" });
    await sees("team/app", card("Activity"));
    expect(await page.locator("body").innerText()).not.toMatch(/private|Heal|Policy|Audit/);

    await page.goto("#/repositories");
    await sees("team/app", page.getByRole("table"));
    expect(await page.getByText("private").count()).toBe(0);
    await page.goto("#/repositories/private/billing:v1");
    await sees("dev lacks the pull permission on private/billing");
    await page.goto("#/repositories/team/app:v1");
    await sees("replaced", card("History"));
    expect(await button(/^(Roll|Delete)/).count()).toBe(0);
  });

  test("switches the theme, and remembers the choice", async () => {
    const background = async () => await page.evaluate<string>("getComputedStyle(document.body).backgroundColor");
    const light = await background();
    await button("Switch between light and dark").click();
    await page.reload();

    expect(await background()).not.toBe(light);
  });

  test("asks for a new login when the token has ended, and returns to the page", async () => {
    await eu.api("POST", "access/rotate-key");
    await page.getByRole("banner").getByRole("link", { name: "Log in" }).click();
    await submit(page, { Name: "dev", Password: "pässword of dev" });

    await card("Layers").waitFor();
    expect(page.url()).toContain("#/repositories/team/app:v1");
  });

  test("says when its node is unreachable, and keeps what it showed", async () => {
    await lab.node("eu").kill();

    await sees("is unreachable", page.getByRole("alert"));
    expect(await card("Layers").isVisible()).toBe(true);
  });
});
