/** The console offers no action that the policy or the node would refuse. Each test also checks one that is offered. */
import type { Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { launchBrowser } from "../support/clients/browser.ts";
import { eventually } from "../support/eventually.ts";
import { config, image, index, layer } from "../support/fixtures/oci-fixtures.ts";
import { needs } from "../support/runner/requirements.ts";
import { GatedCluster } from "../support/security/gated-cluster.ts";
import { Signer, signatureTag } from "../support/security/signer.ts";
import type { ConfiguredNode } from "../support/servers/configured-node.ts";

const BLOBS = [config("app"), layer("app")] as const;
const named = (name: string) => image({ config: BLOBS[0], layers: [BLOBS[1]], fields: { annotations: { name } } });
const [RELEASED, PLATFORM, GONE, OLD] = [named("released"), named("platform"), named("gone"), named("old")];
const ACTION = /^(Delete|Roll|Keep|Undelete)/;

const stack = new AsyncDisposableStack();
let page: Page;
let eu: ConfiguredNode;
let keeper: ConfiguredNode;
let reader: ConfiguredNode;

async function open({ registry }: ConfiguredNode, path: string): Promise<void> {
  await page.goto("about:blank");
  await page.goto(`http://${registry}/#/repositories/${path}`);
  await page.getByRole("heading", { level: 1 }).waitFor();
}

/** Waits until the page offers exactly these actions, with the text that shows that it has loaded. */
async function expectOffered(actions: readonly string[], text: string): Promise<void> {
  await page.getByText(text).first().waitFor();
  await page.getByRole("progressbar").first().waitFor({ state: "detached" });
  const offered = async (): Promise<string[]> => {
    const buttons = await page.getByRole("button", { name: ACTION }).all();
    return await Promise.all(
      buttons.map(async (one) => (await one.getAttribute("aria-label")) ?? (await one.innerText())),
    );
  };
  await expect.poll(offered, { timeout: 30_000 }).toEqual(actions);
}

describe("the console", needs("chromium"), () => {
  beforeAll(async () => {
    const cluster = stack.use(await GatedCluster.create());
    eu = await cluster.add("eu");
    keeper = await cluster.add("us", { refuseDeletes: true });
    reader = await cluster.add("ap", { readOnly: true });
    await eventually(async () => (await cluster.type("status")).out.includes("3 of 3 nodes"), 60_000);
    const signer = new Signer();
    for (const tag of ["v1", "stable"]) await eu.client.pushManifest("prod", tag, RELEASED, BLOBS);
    await eu.client.pushManifest("prod", signatureTag(RELEASED.digest), ...signer.sign(RELEASED.digest));
    await eu.client.pushManifest("prod", PLATFORM.digest, PLATFORM, BLOBS);
    await eu.client.pushManifest("prod", "v2", index([PLATFORM]));
    for (const repo of ["app", "eu-only"]) {
      for (const manifest of [GONE, OLD, RELEASED]) await eu.client.pushManifest(repo, "live", manifest, BLOBS);
    }
    await eu.client.delete(`/v2/app/manifests/${GONE.digest}`);
    await cluster.apply({
      replication: [{ match: "eu-only", regions: { eu: "eager", "*": "never" } }],
      immutable: [{ match: "prod", tags: "v*" }],
      security: [{ match: "prod", signedBy: [signer.publicKey] }],
    });
    await cluster.type("verify");
    page = await stack.use(await launchBrowser()).newPage({ reducedMotion: "reduce" });
  });
  afterAll(async () => await stack.disposeAsync());

  test("offers to delete neither an immutable tag, nor its image, platform or signature", async () => {
    await open(eu, "prod");
    await expectOffered(["Delete stable"], "immutable");
    await page.getByLabel("Select this page").check();
    await page.getByRole("button", { name: "Delete 1 tag" }).waitFor();

    await page.getByRole("button", { name: "Delete stable" }).click();
    await page.getByText("The image cannot be deleted: tag prod:v1 is immutable").waitFor();
    expect(await page.getByLabel("Delete the image too").count()).toBe(0);

    await open(eu, `prod@${PLATFORM.digest}`);
    await expectOffered([], "This cannot be deleted: tag prod:v2 is immutable");
    await open(eu, `prod:${signatureTag(RELEASED.digest)}`);
    await expectOffered([], "it needs the signature");
    await open(eu, `app@${OLD.digest}`);
    await expectOffered(["Delete"], "Layers");
  });

  test("offers no rollback to a deleted image, and none in a region where the repository may never be", async () => {
    await open(eu, "app:live");
    await expectOffered(["Delete", "Roll back"], "replaced");
    await open(keeper, "app:live");
    await expectOffered(["Roll back"], "deleting is turned off here");
    await open(keeper, "eu-only:live");
    await expectOffered([], "deleting is turned off here");
  });

  test("offers no change at a read-only node", async () => {
    await open(reader, "app:live");
    await expectOffered([], "this node is read-only");
    await open(reader, "app?show=untagged");
    await expectOffered([], OLD.digest.slice(7, 19));
    await open(reader, "app/_deleted");
    await expectOffered([], GONE.digest.slice(7, 19));
    await open(eu, "app/_deleted");
    await expectOffered(["Undelete all", `Undelete ${GONE.digest.slice(7, 19)}`], GONE.digest.slice(7, 19));
  });
});
