/** A conflict, a stalled copy and a dead region, in a real browser and in the CLI. Each test goes on from the last. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Locator, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { type Lab, startLab } from "../../cluster-sim/lab/lab.ts";
import type { UnderReplicatedJson } from "../../shared/api/copies.ts";
import type { ConflictsJson } from "../../shared/api/repositories.ts";
import { AccountClient, ADMIN_PASSWORD, basic } from "../integration/accounts/secured-node.ts";
import { axeFindings, launchBrowser } from "../support/clients/browser.ts";
import { type Typed, type } from "../support/clients/cli-session.ts";
import { jsonOf } from "../support/clients/registry-client.ts";
import { eventually } from "../support/eventually.ts";
import { type Content, config, image, layer } from "../support/fixtures/oci-fixtures.ts";
import { needs } from "../support/runner/requirements.ts";

const POLICY = `replication:
  - { match: "ci/**", minRegions: 1 }
  - { match: "**", regions: { "*": eager }, writeConcern: { regions: 1 } }
immutable: [{ match: "prod/**", tags: "v*" }]`;
const DEV_PASSWORD = "password of dev";
const PATIENT = { timeout: 60_000 };

const stack = new AsyncDisposableStack();
let lab: Lab;
let page: Page;
let eu: AccountClient;
let us: AccountClient;

const card = (name: string): Locator => page.getByRole("region", { name, exact: true });
const buttonsOf = async (within: Locator): Promise<string[]> => await within.getByRole("button").allInnerTexts();

async function push(client: AccountClient, name: string, seed = name, size?: number): Promise<Content> {
  const [repo = "", tag = ""] = name.split(":");
  const blobs = [config(seed), layer(seed, size)] as const;
  const pushed = image({ config: blobs[0], layers: [blobs[1]] });
  await client.pushManifest(repo, tag, pushed, blobs);
  return pushed;
}

async function meridian(line: string, input = ""): Promise<Typed> {
  const environment = { DOCKER_CONFIG: lab.dataDirectory, MERIDIAN_SERVER: lab.node("eu").registry };
  return await type(line.replace("EU", lab.node("eu").registry).split(" "), { environment, input });
}

async function adminOf(region: string): Promise<AccountClient> {
  const port = Number(lab.node(region).registry.split(":")[1]);
  const client = stack.adopt(new AccountClient(port, basic("admin", ADMIN_PASSWORD)), (opened) => opened.close());
  await eventually(async () => (await client.get("/token")).status === 200, 60_000);
  return client;
}

async function logIn(name: string, password: string): Promise<void> {
  await page.goto("#/login");
  await page.getByLabel("Name", { exact: true }).fill(name);
  await page.getByLabel("Password", { exact: true }).fill(password);
  await page.keyboard.press("Enter");
  await page.getByRole("button", { name: "Log out" }).waitFor();
}

async function expectFitsPhone(): Promise<void> {
  await page.getByRole("progressbar").first().waitFor({ state: "detached" });
  expect.soft(await axeFindings(page)).toEqual([]);
  expect.soft(await page.evaluate("document.documentElement.scrollWidth")).toBe(375);
}

describe("during and after an outage", needs("chromium"), () => {
  beforeAll(async () => {
    lab = await startLab({
      latencies: "none",
      configure: async (_node, folder) => {
        await writeFile(join(folder, "password"), ADMIN_PASSWORD);
        return { insecure: true, auth: { adminPasswordFile: join(folder, "password") } };
      },
    });
    stack.defer(async () => await lab.stop());
    const options = { baseURL: `http://${lab.node("eu").registry}/`, viewport: { width: 375, height: 740 } };
    page = await stack.use(await launchBrowser()).newPage({ ...options, reducedMotion: "reduce" });
    [eu, us] = await Promise.all([adminOf("eu"), adminOf("us")]);
    await eu.api("PUT", "policies", { text: POLICY });
    await eu.api("POST", "users", { name: "dev", password: DEV_PASSWORD });
    await eu.access("grant dev pull,push,delete prod/**");
    await meridian("login EU -u admin --password-stdin", ADMIN_PASSWORD);
  });
  afterAll(async () => await stack.disposeAsync());

  test("a conflict is marked in the list, and stands first on its page with both sides", async () => {
    for (const other of ["eu", "ap"]) await lab.refuse("us", other);
    await push(us, "prod/api:v1", "in us");
    await push(eu, "prod/api:v1", "in eu");
    await push(eu, "prod/api:v2");
    await lab.heal();
    await logIn("dev", DEV_PASSWORD);
    await page.goto("#/repositories/prod/api");
    await page.getByRole("row", { name: /v1/ }).getByRole("link", { name: "conflict" }).waitFor();
    expect(await page.getByText("conflict", { exact: true }).count()).toBe(1);
    await expectFitsPhone();

    await page.getByRole("link", { name: "conflict" }).click();
    const { conflicts }: ConflictsJson = JSON.parse((await meridian("conflicts --format json")).out);
    const [won, lost] = conflicts
      .flatMap(({ winner, losers }) => [winner, ...losers])
      .map(({ at }) => at.slice(0, -1).replace("T", " "));
    await card("Conflict").getByText(`${won} UTC by admin in eu`).waitFor();
    await card("Conflict").getByText(`${lost} UTC by admin in us`).waitFor();
    await page.getByText("immutable", { exact: true }).waitFor();
    await expectFitsPhone();
    expect(await page.getByRole("heading", { level: 2 }).first().innerText()).toBe("Conflict");
  });

  test("only an administrator is offered the side of an immutable tag that lost, and only once", async () => {
    expect(await buttonsOf(card("Conflict"))).toEqual(["Keep"]);
    expect(await buttonsOf(card("History"))).toEqual([]);
    await page.getByRole("button", { name: "Log out" }).click();
    await page.getByRole("button", { name: "Log in" }).waitFor();
    await logIn("admin", ADMIN_PASSWORD);
    await page.goto("#/repositories/prod/api:v1");

    const finality = page.getByRole("dialog").getByText("The tag is immutable, so this choice is final.");
    await card("History").getByRole("button", { name: "Roll back" }).click();
    await finality.waitFor();
    await page.keyboard.press("Escape");
    await finality.waitFor({ state: "hidden" });
    await card("Conflict").getByRole("button", { name: "Roll back" }).click();
    await finality.waitFor();
    await page.getByRole("dialog").getByRole("button", { name: "Roll back" }).click();

    await card("Conflict").waitFor({ state: "detached" });
    await card("Layers").getByText(layer("in us").digest.slice(7, 19)).waitFor({ state: "attached" });
    // The history has a request of its own, and offers the rollback until that has returned.
    const { digest } = image({ config: config("in us"), layers: [layer("in us")] });
    await card("History").getByRole("listitem").filter({ hasText: "current" }).getByText(digest.slice(7, 19)).waitFor();
    expect(await page.getByRole("button", { name: /^(Roll|Keep|Delete)/ }).count()).toBe(0);
  });

  test("the image page says why a copy stands still", async () => {
    await push(us, "ci/only-in-us:1");
    await push(eu, "ci/model:1", "model", 5_000_000);
    expect(await meridian("wait EU/ci/model:1")).toMatchObject({ exitCode: 0 });
    await lab.node("us").fill();
    onTestFinished(lab.node("us").free);
    const copying = meridian("wait EU/ci/model:1 --regions us --level resident");
    await page.goto("#/repositories/ci/model:1");

    await card("Regions").getByText("still to copy; us-1 could not fetch a layer: disk full").waitFor();
    await expectFitsPhone();
    await lab.node("us").free();
    expect(await copying).toMatchObject({ exitCode: 0 });
  });

  test("an image that a dead region had, and one that it never got, look different", async () => {
    for (let number = 1; number <= 21; number++) await push(eu, `team/app:${number}`);
    expect(await meridian("wait EU/team/app:21 --level resident --timeout 1m")).toMatchObject({ exitCode: 0 });
    await lab.node("us").kill();
    await expect.poll(async () => (await meridian("members")).out, PATIENT).toMatch(/us-1 .*dead/);
    await push(eu, "team/app:22");

    const [had, missed] = [await meridian("replication EU/team/app:21"), await meridian("replication EU/team/app:22")];
    expect(had.out).toMatch(/^us +unknown +\? +\? +\? +no node/m);
    expect(had.out).toMatch(/^eu-1 last reached us at \S+Z\. The image was pushed before that/m);
    expect(missed.out).toMatch(/^eu-1 last reached us at \S+Z\. The image was pushed after that/m);
    await page.goto("#/repositories/team/app");
    await page
      .getByRole("row", { name: /Select 22 / })
      .getByText("pushed after eu-1 last reached us")
      .waitFor();
    await page
      .getByRole("row", { name: /Select 21 / })
      .getByText("pushed before eu-1 last reached us")
      .waitFor();
    await expectFitsPhone();
    await page.goto("#/repositories/ci/only-in-us");
    await page.getByText("pushed in us itself").waitFor();
    await page.goto("#/repositories/team/app:22");
    await card("Regions")
      .getByText(/eu-1 last reached us at .* UTC\. The image was pushed after that/)
      .waitFor();
    await expectFitsPhone();
  });

  test("all images with too few copies are listed, the scarcest first, and then the newest", async () => {
    const apps = Array.from({ length: 22 }, (_, index) => `team/app:${22 - index}`);
    const listed = async (): Promise<string[]> => (await meridian("copies")).out.match(/^(ci|team)\S+/gm) ?? [];
    await expect.poll(listed, PATIENT).toEqual(["ci/only-in-us:1", ...apps]);
    // The copy of the image that only us had fails, which must not hide why the backlog is a lower bound.
    await expect
      .poll(async () => (await meridian("status --format json")).out, PATIENT)
      .toContain("could not fetch a layer");
    await page.goto("#/");
    await page.getByText(/≥ \d+ B\s+us-1 not counted/).waitFor();
    await expectFitsPhone();

    await card("Needs attention").getByRole("link", { name: "List all" }).last().click();

    await page.getByText("Copies on us-1 are not counted").waitFor();
    expect((await page.locator("tbody strong").allInnerTexts()).slice(0, 23)).toEqual(["ci/only-in-us:1", ...apps]);
    await expectFitsPhone();
  });

  test("a plan names the changed rule, the region that it could not ask, and the pushes that would fail", async () => {
    await page.goto("#/policy");
    await page.getByLabel("Policy as YAML").fill(POLICY.replace("{ regions: 1 }", "{ regions: 3 }"));
    await page.getByRole("button", { name: "Plan" }).click();

    await card("Plan")
      .getByRole("row", { name: /^us Unknown: no node of this region responded/ })
      .waitFor();
    await card("Plan")
      .getByText(/It changes replication rule 2 .*writeConcern/)
      .waitFor();
    await card("Plan")
      .getByText(/Warning: .*would fail/)
      .waitFor();
    await expectFitsPhone();
  });

  test("the list comes in pages, and has only what the caller may pull", async () => {
    const dev = stack.adopt(new AccountClient(eu.port, basic("dev", DEV_PASSWORD)), (opened) => opened.close());
    const first: UnderReplicatedJson = JSON.parse((await eu.api("GET", "copies/images?n=2")).body.toString());

    expect(jsonOf(await eu.api("GET", `copies/images?n=1&last=${first.next}`))).toMatchObject({
      images: [{ image: "team/app:21", copies: 2 }],
    });
    expect(jsonOf(await dev.api("GET", "copies/images?n=1"))).toMatchObject({ images: [{ image: "prod/api:v1" }] });
    expect((await eu.api("GET", "copies/images?last=x")).status).toBe(400);
  });

  test("the backlog is unknown, and not zero, when the reachable nodes have nothing to copy", async () => {
    await eu.api("DELETE", "repositories/ci/only-in-us/images");
    await page.goto("#/");

    await page.getByText("unknown us-1 not counted").waitFor();
    await expectFitsPhone();
  });

  test("an account that may pull none of the images with too few copies gets no all-clear", async () => {
    const caveat = /The list has only what this account may pull\./;
    expect((await meridian("copies")).err).not.toMatch(caveat);
    await eu.api("POST", "users", { name: "guest", password: DEV_PASSWORD });
    await meridian("login EU -u guest --password-stdin", DEV_PASSWORD);
    await page.getByRole("button", { name: "Log out" }).click();
    await page.getByRole("dialog").getByText("You are logged out").waitFor();
    await page.keyboard.press("Escape");
    await logIn("guest", DEV_PASSWORD);
    await page.goto("#/copies");

    const { err } = await meridian("copies");
    expect(err).toContain("no image that this account may pull has too few copies");
    expect(err).toMatch(caveat);
    await page.getByText("No image that this account may pull has too few copies.").waitFor();
    await page.getByText(caveat).waitFor();
  });
});
