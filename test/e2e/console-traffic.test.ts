import type { Locator, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import type { TrafficJson } from "../../shared/api/traffic.ts";
import { DAY_MS } from "../../shared/units.ts";
import { axeFindings, launchBrowser } from "../support/clients/browser.ts";
import type { RegistryClient } from "../support/clients/registry-client.ts";
import { config, image, layer } from "../support/fixtures/oci-fixtures.ts";
import { needs } from "../support/runner/requirements.ts";
import { startTestNode } from "../support/test-node.ts";

const ROUTE = "**/api/v1/traffic*";
const COUNTS = { pulls: 5, refusedPulls: 0, servedBytes: 1000, localBytes: 999, onDemandBytes: 1, inAdvanceBytes: 0 };
/** A report that would take days of pulls to produce. */
const LARGE: TrafficJson = {
  since: "2026-03-01T00:00:00.000Z",
  total: { ...COUNTS, savedBytes: -2048, grossSavedBytes: 1024 },
  rows: Array.from({ length: 10_000 }, (_, pulls) => ({ ...COUNTS, pulls, repository: `app${pulls}`, region: "eu" })),
  days: ["2026-03-01", "2026-03-03"].map((day) => ({ ...COUNTS, day, region: "eu" })),
  bill: { bytes: 0, onDemandBytes: 0, inAdvanceBytes: 0, outsideBytes: 0 },
  clients: { locatedBytes: 0, outside: [] },
  advice: [
    { repository: "app0", region: "eu", kind: "unused", suggestedMode: "auto", message: "eu never pulls app0." },
  ],
  unanswered: ["us-1"],
};

const stack = new AsyncDisposableStack();
const errors: string[] = [];
let page: Page;
let client: RegistryClient;

const card = (name: string): Locator => page.getByRole("region", { name });
const column = async (label: string) => await page.locator(`[data-label="${label}"]`).allInnerTexts();

/** A script that marks the first series' pixels in one row of the first chart. A bar is as wide at every height. */
function filledAt(shareOfHeight: number): string {
  return `{
    const canvas = document.querySelector("canvas");
    const { data } = canvas.getContext("2d").getImageData(0, canvas.height * ${shareOfHeight}, canvas.width, 1);
    Array.from(new Uint32Array(data.buffer), (abgr) => (abgr === 0xfff0786b ? "#" : " ")).join("");
  }`;
}

describe("the console's traffic", needs("chromium"), () => {
  beforeAll(async () => {
    const node = stack.use(await startTestNode());
    client = node.client;
    const baseURL = `http://127.0.0.1:${node.port}/`;
    page = await stack.use(await launchBrowser()).newPage({ baseURL, reducedMotion: "reduce" });
    // Chromium reports this invalid language tag under a POSIX locale.
    await page.addInitScript('Object.defineProperty(navigator, "language", { value: "en-US@posix" })');
    page.on("pageerror", (error) => errors.push(error.message));
    page.on("console", (line) => /Content Security|Trusted/.test(line.text()) && errors.push(line.text()));
  });
  afterEach(async () => {
    await page.unrouteAll();
    expect(errors.splice(0)).toEqual([]);
  });
  afterAll(async () => await stack.disposeAsync());

  test("is empty at first, then shows pulls for the chosen period and repository", async () => {
    await page.goto("#/traffic");
    await page.getByText("No traffic in this period").waitFor();
    const blobs = [config("app"), layer("app")] as const;
    for (const repo of ["team/api", "team/web"]) {
      await client.pushManifest(repo, "v1", image({ config: blobs[0], layers: [blobs[1]] }), blobs);
      await client.getManifest(repo, "v1");
      for (const { digest } of blobs) await client.get(`/v2/${repo}/blobs/${digest}`);
    }
    await page.getByLabel("Period").selectOption("30d");

    await page.getByText(/^100% of the .+ served was already in the region/).waitFor();
    expect(await column("Pulls")).toEqual(["1", "1"]);
    expect(await card("Pulls per day").locator("details td").count()).toBe(30);
    await page.getByRole("link", { name: "team/web" }).click();
    await expect.poll(async () => await column("Pulls")).toEqual(["1"]);
  });

  test("shows who pulled, and says that no layers crossed a link", async () => {
    await page.goto("#/traffic");

    await page.getByRole("link", { name: "By account" }).click();
    await page.getByText(/^In the last 5 minutes, anonymous pulled most/).waitFor();
    expect(await column("Pulls")).toEqual(["2"]);
    expect(await axeFindings(page)).toEqual([]);
    await page.getByRole("link", { name: "By link" }).click();
    await page.getByText("No layers crossed between regions.").waitFor();
  });

  test("is summed by namespace in the list of repositories, which does not wait for it", async () => {
    const listed = Promise.withResolvers<undefined>();
    await page.route(ROUTE, async (route) => await route.continue(await listed.promise));
    await page.goto("#/repositories");
    await expect.poll(async () => await column("Pulls, 7 days")).toEqual(["–"]);

    listed.resolve(undefined);
    await expect.poll(async () => await column("Pulls, 7 days")).toEqual(["2"]);
  });

  test("shows each day's pulls on that day, and sums only the days of the period", async () => {
    const nowMs = Date.now();
    const dayOf = (daysAgo: number): string => new Date(nowMs - daysAgo * DAY_MS).toISOString().slice(0, 10);
    onTestFinished(() => void vi.useRealTimers());
    vi.setSystemTime(nowMs - 10 * DAY_MS);
    await using node = await startTestNode();
    const blobs = [config("app"), layer("app")] as const;
    await node.client.pushManifest("app", "v1", image({ config: blobs[0], layers: [blobs[1]] }), blobs);
    for (const [daysAgo, pulls] of [
      [7, 8],
      [6, 4],
      [2, 2],
      [0, 1],
    ] as const) {
      vi.setSystemTime(nowMs - daysAgo * DAY_MS);
      for (let pull = 0; pull < pulls; pull += 1) await node.client.getManifest("app", "v1");
    }

    await page.goto(`http://127.0.0.1:${node.port}/#/traffic`);
    await card("Pulls per day").getByText("Show as a table").click();
    expect(await card("Pulls per day").locator("details tbody tr").allInnerTexts()).toEqual(
      [4, 0, 0, 0, 2, 0, 1].map((pulls, at) => `${dayOf(6 - at)}\t${pulls}`),
    );
    expect(await column("Pulls")).toEqual(["7"]);
    for (const [period, sum] of Object.entries({ "30d": "15", "1d": "1" })) {
      await page.getByLabel("Period").selectOption(period);
      await expect.poll(async () => await column("Pulls")).toEqual([sum]);
    }
  });

  test("pages and searches 10,000 repositories, with advice, missing members and days without pulls", async () => {
    await page.route(ROUTE, async (route) => await route.fulfill({ json: LARGE }));
    await page.goto("#/traffic");
    await page.getByText(/^99% of the .+ served was already in the region.$/).waitFor();
    for (const text of ["eu never pulls app0.", "exclude us-1"]) await page.getByText(text).waitFor();
    expect((await card("Pulls per day").locator("details td").allTextContents()).join(" ")).toBe("5 0 5 0 0 0 0");
    await expect.poll(async () => await page.evaluate(filledAt(0.3))).toMatch(/^ *#+ +#+ +$/);
    expect(await page.evaluate(filledAt(0.6))).toBe(await page.evaluate(filledAt(0.3)));

    await page.getByRole("link", { name: "Next page" }).click();
    await expect.poll(async () => (await column("Pulls"))[0]).toBe("9,974");
    expect(await page.evaluate("scrollY")).toBeGreaterThan(0);
    await page.getByRole("searchbox").fill("APP4242");
    await expect.poll(async () => await column("Pulls")).toEqual(["4,242"]);

    expect(await axeFindings(page)).toEqual([]);
    await page.setViewportSize({ width: 360, height: 740 });
    await expect.poll(async () => (await page.locator("canvas").first().boundingBox())?.width).toBeLessThan(360);
    expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(360);
  });
});
