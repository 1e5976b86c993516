/** Times the console's pages from an empty browser cache until their content shows. REPOSITORIES=n sets the size. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import type { Browser } from "playwright-core";
import { isRecord } from "../support/clients/registry-client.ts";
import { eventually } from "../support/eventually.ts";
import { availability } from "../support/runner/requirements.ts";
import { findingNumber, resultWith } from "../support/security/scan-results.ts";
import { withServerPool } from "./harness/contestants.ts";
import { fillWithImages } from "./harness/fill-with-images.ts";
import { atMost, type Judgement, medianOf } from "./harness/results.ts";

const REPOSITORIES = Number(process.env["REPOSITORIES"] ?? 10_000);
const LOADS = Number(process.env["ROUNDS"] ?? 3);
const FIRST_START_MS_MAX = 300_000;
const PASSWORD = "password of the bench";
const LAST = `app${REPOSITORIES - 1}`;

const TOTAL = `${REPOSITORIES.toLocaleString("en")} repositories, `;

/** The text of a list of repositories shows only once all sizes are counted. */
const PAGES = [
  { name: "repositories", path: "repositories", text: TOTAL },
  { name: "repositories by size", path: "repositories?grouped=false&sort=-size", text: TOTAL },
  { name: "group by last pull", path: "repositories?prefix=bench/&sort=-pulled", text: TOTAL },
  { name: "search", path: `repositories?text=${LAST}`, text: `bench/${LAST}` },
  { name: "tags", path: "repositories/bench/app0", text: "by bench in us" },
  { name: "untagged images", path: "repositories/bench/app0?show=untagged", text: "No untagged image" },
  { name: "image", path: "repositories/bench/app0:v0", text: "Layers" },
  { name: "vulnerabilities", path: "vulnerabilities", text: "bench/app0:v0" },
  { name: "audit log", path: "audit?actor=nobody", text: "No entry matches" },
  { name: "storage", path: "storage", text: "us-1" },
  { name: "overview", path: "", text: "Nodes reachable" },
];

export async function measureConsole(): Promise<readonly Judgement[]> {
  const { available, reason } = availability("chromium");
  if (!available) {
    console.log(`the console cell is skipped: ${reason}`);
    return [];
  }
  const { launchBrowser } = await import("../support/clients/browser.ts");
  return await withServerPool(async (pool) => {
    const result = resultWith([findingNumber(1)]);
    const data = join(pool.folder, "data");
    await fillWithImages(data, REPOSITORIES, {
      repositories: REPOSITORIES,
      resultOf: (index) => (index % 100 === 0 ? result : undefined),
    });
    const auth = { adminPasswordFile: join(pool.folder, "password") };
    await writeFile(auth.adminPasswordFile, PASSWORD);
    const { address } = await pool.startNode("us-1", [], { cluster: "lab", region: "us", data, auth });
    const origin = `http://${address.host}:${address.port}`;
    const token = await logIn(origin);
    const read = async (path: string): Promise<string> =>
      await (await fetch(`${origin}/api/v1/${path}`, { headers: { Authorization: `Bearer ${token}` } })).text();
    // The first start on this data reads every image, which the cell `scale` measures.
    await read("copies");
    await eventually(async () => !(await read("cluster")).includes('"state":"busy"'), FIRST_START_MS_MAX);
    const { headers } = await fetch(`${origin}/assets/console.js`, { method: "HEAD" });

    await using browser = await launchBrowser();
    const load = async (path: string, text: string) => await loadMs(browser, token, `${origin}/#/${path}`, text);
    const emptyMs = await Array.fromAsync({ length: 1 + LOADS }, async () => await load("none", "Page not found"));
    console.log(`a page without content takes ${medianOf(emptyMs.slice(1)).toFixed(0)} ms`);
    // The first look after a start, while the node has yet to count the sizes.
    const firstMs = await load("repositories", "bench/app0");
    const countedMs = await load("repositories", TOTAL);
    console.log(`all sizes show ${(firstMs + countedMs).toFixed(0)} ms after the first look`);
    const pages = await Array.fromAsync(PAGES, async ({ name, path, text }) => {
      const times = await Array.fromAsync({ length: LOADS }, async () => await load(path, text));
      return atMost(`console ${name} with ${REPOSITORIES} repositories, ms`, medianOf(times), 1_000);
    });
    return [
      atMost("console script, compressed KB", Number(headers.get("content-length")) / 1000, 150),
      atMost(`console first look at ${REPOSITORIES} repositories, ms`, firstMs, 1_000),
      ...pages,
    ];
  });
}

async function logIn(origin: string): Promise<string> {
  const ask = async () =>
    await fetch(`${origin}/token`, { headers: { Authorization: `Basic ${btoa(`admin:${PASSWORD}`)}` } });
  await eventually(async () => (await ask()).ok, 30_000);
  const answer: unknown = await (await ask()).json();
  return String(isRecord(answer) ? answer["token"] : undefined);
}

async function loadMs(browser: Browser, token: string, url: string, text: string): Promise<number> {
  await using page = await browser.newPage();
  await page.addInitScript(`localStorage.setItem("meridian.token", "${token}")`);
  await page.goto(url, { waitUntil: "commit" });
  // By the page's own clock, which starts with the navigation: Playwright looks too seldom.
  return await page.evaluate<number>(`new Promise((resolve, reject) => {
    const look = () =>
      document.body?.innerText.includes(${JSON.stringify(text)}) ? resolve(performance.now()) : requestAnimationFrame(look);
    look();
    setTimeout(() => reject(new Error(document.body.innerText)), 30_000);
  })`);
}
