import { expect, test } from "vitest";
import { axeFindings, launchBrowser } from "../support/clients/browser.ts";
import { needs } from "../support/runner/requirements.ts";
import { startTestNode } from "../support/test-node.ts";

test("an empty console explains its pages, and keeps its tabs in one row on a phone", needs("chromium"), async () => {
  await using node = await startTestNode();
  await using browser = await launchBrowser();
  const page = await browser.newPage({ baseURL: `http://127.0.0.1:${node.port}/`, reducedMotion: "reduce" });
  const rowsOf = async (selector: string): Promise<number> =>
    await page.evaluate(`new Set([...document.querySelectorAll("${selector}")].map((one) => one.offsetTop)).size`);

  await page.goto("#/sync");
  await page.getByText("Nothing is followed or exported").waitFor();
  expect(await rowsOf(".empty code")).toBe(1);

  await page.setViewportSize({ width: 360, height: 740 });
  await page.goto("#/audit");
  await page.getByText("The audit log needs accounts").waitFor();
  expect(await rowsOf("nav a")).toBe(1);
  expect(
    await page.evaluate("document.querySelector('nav [aria-current]').getBoundingClientRect().right"),
  ).toBeLessThan(360);
  expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(360);
  expect(await axeFindings(page)).toEqual([]);
});
