/** Rollbacks, undos and conflicts while others write or a region is cut off, in a real browser and in the CLI. */
import type { Locator, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { type Lab, startLab } from "../../cluster-sim/lab/lab.ts";
import type { HistoryJson } from "../../shared/api/repositories.ts";
import { axeFindings, launchBrowser } from "../support/clients/browser.ts";
import { type Typed, type } from "../support/clients/cli-session.ts";
import { RegistryClient } from "../support/clients/registry-client.ts";
import { type Content, config, image, layer } from "../support/fixtures/oci-fixtures.ts";
import { needs } from "../support/runner/requirements.ts";
import { Signer, signatureTag } from "../support/security/signer.ts";

const SIGNER = new Signer();
const POLICY = {
  replication: [{ match: "**", minRegions: 1 }],
  security: [{ match: "gated", signedBy: [SIGNER.publicKey] }],
};
/** Too large to be replicated with its manifest. */
const LAYER_BYTES = 200_000;
const PATIENT = { timeout: 60_000 };
const PHONE = { width: 390, height: 740 };

const stack = new AsyncDisposableStack();
let lab: Lab;
let page: Page;
let eu: RegistryClient;
let us: RegistryClient;

const card = (name: string): Locator => page.getByRole("region", { name, exact: true });
const dialog = (): Locator => page.getByRole("dialog");
const short = ({ digest }: Content): string => digest.slice(7, 19);

async function press(name: string, within: Locator | Page = page): Promise<void> {
  await within.getByRole("button", { name, exact: true }).click();
}

async function sees(text: string | RegExp, within: Locator | Page = page): Promise<void> {
  await within.getByText(text).first().waitFor();
}

async function open(path: string): Promise<void> {
  await page.goto("about:blank");
  await page.goto(`#/repositories/${path}`);
}

async function expectFitsPhone(): Promise<void> {
  await page.getByRole("progressbar").first().waitFor({ state: "detached" });
  expect.soft(await axeFindings(page)).toEqual([]);
  expect.soft(await page.evaluate("document.documentElement.scrollWidth")).toBe(PHONE.width);
}

async function push(client: RegistryClient, name: string, seed: string): Promise<Content> {
  const [repo = "", tag = ""] = name.split(":");
  const blobs = [config(seed), layer(seed, LAYER_BYTES)] as const;
  const pushed = image({ config: blobs[0], layers: [blobs[1]] });
  await client.pushManifest(repo, tag, pushed, blobs);
  return pushed;
}

async function meridian(line: string, input = ""): Promise<Typed> {
  const environment = { DOCKER_CONFIG: lab.dataDirectory, MERIDIAN_SERVER: lab.node("eu").registry };
  return await type(line.split(" "), { environment, input });
}

async function historyOf(repo: string, tag: string): Promise<HistoryJson["moves"]> {
  const { moves }: HistoryJson = JSON.parse(
    (await eu.get(`/api/v1/repositories/${repo}/tags/${tag}/history`)).body.toString(),
  );
  return moves;
}

async function targetOf(repo: string, tag: string): Promise<string | undefined> {
  return (await historyOf(repo, tag)).find(({ outcome }) => outcome === "current")?.to;
}

async function settle(): Promise<void> {
  expect(await meridian("verify --timeout 1m")).toMatchObject({ exitCode: 0 });
}

async function cutOffUs(): Promise<void> {
  await settle();
  await lab.refuse("us", "eu");
  onTestFinished(heal);
  await expect.poll(async () => (await meridian("members")).out, PATIENT).toMatch(/us-1 .*dead/);
}

async function heal(): Promise<void> {
  await lab.heal();
  await expect.poll(async () => (await meridian("status")).out, PATIENT).toContain("2 of 2 nodes");
  await settle();
}

describe("the pages of tags", needs("chromium"), () => {
  beforeAll(async () => {
    lab = await startLab({ latencies: "none", regions: ["eu", "us"] });
    stack.defer(async () => await lab.stop());
    const clientOf = (region: string): RegistryClient =>
      stack.adopt(new RegistryClient("127.0.0.1", Number(lab.node(region).registry.split(":")[1])), (opened) =>
        opened.close(),
      );
    [eu, us] = [clientOf("eu"), clientOf("us")];
    expect(await meridian("policy apply - --yes", JSON.stringify(POLICY))).toMatchObject({ exitCode: 0 });
    const options = { baseURL: `http://${lab.node("eu").registry}/`, viewport: PHONE };
    page = await stack.use(await launchBrowser()).newPage({ ...options, reducedMotion: "reduce" });
  });
  afterAll(async () => await stack.disposeAsync());

  test("a rollback to a blocked image shows the node's refusal before it is confirmed", async () => {
    const signed = await push(eu, "gated:live", "signed");
    await eu.pushManifest("gated", signatureTag(signed.digest), ...SIGNER.sign(signed.digest));
    const unsigned = await push(eu, "gated:live", "unsigned");
    await open("gated:live");
    await press("Roll back");
    await sees(`from ${short(unsigned)} to ${short(signed)}`, dialog());
    await press("Roll back", dialog());
    await sees(`live points to ${short(signed)}`);

    const blocked = card("History")
      .getByRole("listitem")
      .filter({ hasText: short(unsigned) });
    await press("Roll forward", blocked);
    await sees(/cannot be pulled: .*sign/, dialog());
    await expectFitsPhone();
    await press("Cancel", dialog());
    expect(await historyOf("gated", "live")).toHaveLength(3);

    await press("Roll forward", blocked);
    await press("Roll forward anyway", dialog());
    await sees("pulls of gated:live fail");
    expect(await targetOf("gated", "live")).toBe(unsigned.digest);
  });

  test("after somebody's rollback, the way back to the bad image is no ordinary rollback", async () => {
    const [good, bad] = [await push(eu, "twice:live", "good"), await push(eu, "twice:live", "bad")];
    await meridian("rollback twice:live");
    await open("twice:live");

    await sees("already went back to an earlier image", card("History"));
    await press("Roll forward");
    await sees("this undoes a rollback", dialog());
    await expectFitsPhone();
    expect(await card("History").getByRole("button", { name: "Roll back" }).count()).toBe(0);
    expect(await targetOf("twice", "live")).toBe(good.digest);
    await press("Roll forward anyway", dialog());
    await sees(`live points to ${short(bad)}`);
  });

  test("a push that arrives while a rollback is being confirmed stays", async () => {
    for (const seed of ["old", "new"]) await push(eu, "raced:live", seed);
    await open("raced:live");
    await press("Roll back");
    await dialog().waitFor();
    const arrived = await push(us, "raced:live", "arrived");
    await press("Roll back", dialog());

    await sees(`has moved to ${short(arrived)} meanwhile, and was not changed`, page.getByRole("alert"));
    await expectFitsPhone();
    expect(await targetOf("raced", "live")).toBe(arrived.digest);
  });

  test("Undo gives a tag its own image, although somebody has pushed and deleted it since", async () => {
    const own = await push(eu, "undo:v1", "own");
    await open("undo");
    await press("Delete v1");
    await press("Delete tag");
    await sees("The tag v1 was deleted");
    await push(us, "undo:v1", "theirs");
    await us.delete("/v2/undo/manifests/v1");
    await press("Undo");

    await sees("Restored v1");
    expect(await targetOf("undo", "v1")).toBe(own.digest);
  });

  test("Undo of several tags restores their own images, and none that somebody has deleted", async () => {
    const [own, revoked] = [await push(eu, "several:a", "own a"), await push(eu, "several:b", "own b")];
    await push(eu, "several:c", "own c");
    await open("several");
    await page.getByLabel("Select this page").check();
    await press("Delete 3 tags");
    await press("Delete 3 tags", dialog());
    await sees("Deleted 3 tags");
    await push(us, "several:a", "their a");
    await us.delete("/v2/several/manifests/a");
    await us.delete(`/v2/several/manifests/${revoked.digest}`);
    const theirs = await push(us, "several:c", "their c");
    await press("Undo");

    await sees("Restored 1 of 3");
    await sees(/b was not restored: .*has been deleted/);
    await sees(`c was not restored: it now points to ${short(theirs)}`);
    await expectFitsPhone();
    const targets = await Promise.all(["a", "b", "c"].map(async (tag) => await targetOf("several", tag)));
    expect(targets).toEqual([own.digest, undefined, theirs.digest]);
  });

  test("Undo restores an image with its own tags, and not with those of a later delete", async () => {
    const own = await push(eu, "whole:own", "whole");
    await push(eu, "whole:other", "other");
    await open("whole");
    await press("Delete own");
    await page.getByLabel("Delete the image too").check();
    await press("Delete image");
    await sees(`The image ${short(own)} was deleted`);
    await push(us, "whole:theirs", "whole");
    await us.delete(`/v2/whole/manifests/${own.digest}`);
    await press("Undo");

    await sees(`Restored ${short(own)}`);
    expect((await meridian("tags whole")).out).toBe("other\nown\n");
  });

  test("a delete whose check for running images got no answer says so", async () => {
    await push(eu, "unchecked:v1", "unchecked");
    await open("unchecked");
    await press("Delete v1");
    await sees("Only the tag", dialog());
    expect(await dialog().innerText()).not.toContain("in use");
    await press("Cancel", dialog());

    await page.route(/\/in-use/, async (route) => await route.abort());
    onTestFinished(async () => await page.unrouteAll());
    await press("Delete v1");

    await sees("could not tell whether the image is in use", dialog());
    await expectFitsPhone();
  });

  test("conflicts with a delete are named on the repository's first page, whichever side has won", async () => {
    for (const tag of ["kept", "kept-by-cli", "back", "back-by-cli", "lost"]) await push(eu, `split:${tag}`, "base");
    for (let number = 10; number < 36; number++) await push(eu, `split:${number}`, "base");
    const needed = await push(us, "overruled:ci", "needed");
    await cutOffUs();
    await us.pushManifest("overruled", "v1", needed);
    await eu.delete(`/v2/overruled/manifests/${needed.digest}`);
    await eu.delete("/v2/split/manifests/lost");
    for (const tag of ["kept", "kept-by-cli", "back", "back-by-cli", "lost"]) await push(us, `split:${tag}`, "in us");
    for (const tag of ["kept", "kept-by-cli", "back", "back-by-cli"]) await eu.delete(`/v2/split/manifests/${tag}`);
    await push(eu, "split/below:v1", "below");
    await heal();

    await open("split?sort=name");
    await sees("5 tags have a conflict");
    await page.getByRole("note").getByRole("link", { name: "lost", exact: true }).waitFor();
    await sees("deleted", page.getByRole("row", { name: /^kept-by-cli/ }));
    await expectFitsPhone();
    await page.getByLabel("Search tags").fill("back-by");
    await expect.poll(async () => await page.locator("tbody strong").allInnerTexts()).toEqual(["back-by-cli"]);
    expect((await meridian("tags split")).err).toContain(
      "5 tags have a conflict: back (deleted), back-by-cli (deleted)",
    );
    expect((await meridian("status")).out).toMatch(/5 tag conflicts.*keep a delete with meridian rm IMAGE:TAG/);
    expect((await meridian("tags split/below")).err).toBe("");
    expect((await meridian("conflicts split/below")).out).toBe("");
    await open("overruled");
    await sees(/A delete was overruled.*v1/s, page.getByRole("note"));
    await expectFitsPhone();
  });

  test("either side of a conflict with a delete can be kept, in the console and in the CLI", async () => {
    const pushed = (await historyOf("split", "back")).find(({ outcome }) => outcome === "conflict-lost")?.to;
    await open("split:kept");
    await sees("Deleted the tag", card("Conflict"));
    await expectFitsPhone();
    await press("Keep the delete");
    await press("Keep the delete", dialog());
    await card("Conflict").waitFor({ state: "detached" });
    await open("split:back");
    await press("Roll back", card("Conflict"));
    await press("Roll back", dialog());
    await card("Conflict").waitFor({ state: "detached" });
    await open("split:lost");
    await press("Keep the delete");
    await press("Delete tag");
    await card("Conflict").waitFor({ state: "detached" });
    expect((await meridian("conflicts split")).err).toContain("to keep a delete: meridian rm IMAGE");
    expect(await meridian("rm split:kept-by-cli")).toMatchObject({ exitCode: 0 });
    expect(await meridian(`rollback split:back-by-cli --to ${pushed}`)).toMatchObject({ exitCode: 0 });

    expect((await meridian("conflicts split")).out).toBe("");
    expect((await meridian("tags split")).out.match(/^[a-z].*/gm)).toEqual(["back", "back-by-cli"]);
  });

  test("while a region is cut off, no page claims that it has a change, or a false time of a push", async () => {
    const remote = await push(us, "cut:live", "only in us");
    await settle();
    await push(eu, "cut:live", "in eu");
    await push(eu, "cut:spare", "spare");
    await us.delete(`/v2/gone/manifests/${(await push(us, "gone:v1", "gone in us")).digest}`);
    await cutOffUs();
    const pushedAt = (await historyOf("cut", "live")).find(({ to }) => to === remote.digest)?.at.slice(0, 19) ?? "";

    await open("cut:live");
    await press("Roll back");
    await sees("on no node that can be reached", dialog());
    await press("Roll back anyway", dialog());
    await sees("us-1 has not confirmed");
    await card("Layers")
      .getByText(short(layer("only in us", LAYER_BYTES)))
      .waitFor({ state: "attached" });
    await sees(`The image was pushed in us itself, at ${pushedAt.replace("T", " ")} UTC.`, card("Regions"));
    await expectFitsPhone();
    expect((await meridian("replication cut:live")).out).toContain(`pushed in us itself, at ${pushedAt}Z.`);

    await open("cut");
    await sees("us may not know of the tag's move");
    await press("Delete spare");
    expect(await dialog().innerText()).not.toContain("every region");
    await press("Delete tag");
    await sees("us-1 has not confirmed");
    await expectFitsPhone();

    await open("gone/_deleted");
    await sees("us-1 cannot be reached");
    await expectFitsPhone();
    expect((await meridian("undelete gone --list")).err).toContain("us-1 cannot be reached");
    expect((await meridian("undelete cut:spare")).err).toContain("us-1 has not confirmed");
    expect((await meridian("rollback cut:live --to spare")).err).toContain("us-1 has not confirmed");

    await page.goto("#/storage");
    await sees("No response from us-1", card("Garbage collection"));
    await sees("us-1: ", card("Usage"));
    await expectFitsPhone();
  });
});
