import { expect, test } from "vitest";
import { axeFindings, launchBrowser } from "../support/clients/browser.ts";
import { type } from "../support/clients/cli-session.ts";
import { reservedPort } from "../support/reserved-port.ts";
import { needs } from "../support/runner/requirements.ts";
import { startTestNode } from "../support/test-node.ts";
import { startHttpUpstream } from "../support/upstreams/http-upstream.ts";

test("the console shows which rules are up to date, and why another is behind", needs("chromium"), async () => {
  await using upstream = await startHttpUpstream();
  await using node = await startTestNode();
  await using browser = await launchBrowser();
  const server = `http://127.0.0.1:${node.port}`;
  const page = await browser.newPage({ baseURL: `${server}/`, reducedMotion: "reduce" });
  await page.goto("#/sync");
  await page.getByText("Nothing is followed or exported").waitFor();

  upstream.publish("acme/app", "v1");
  const to = `http://127.0.0.1:${await reservedPort()}/mirror`;
  const text = JSON.stringify({
    upstreams: [{ prefix: "ghcr.io", url: upstream.url, follow: [{ match: "acme/app" }] }],
    exports: [{ match: "prod/**", to }],
  });
  await node.client.send("PUT", "/api/v1/policies", { body: JSON.stringify({ text }) });
  await type(["push", "sample:hello", `127.0.0.1:${node.port}/prod/app:v1`]);
  const run = await type(["sync", "run", "--server", server]);
  await page.reload();
  const followed = page.getByRole("region", { name: "acme/app" });
  const exported = page.getByRole("region", { name: "prod/**" });
  await followed.getByText("current").waitFor();
  await exported.getByText("failing").waitFor();

  expect(run).toMatchObject({ exitCode: 6, err: expect.stringContaining("not up to date: exports[0]") });
  expect(await followed.getByRole("definition").allTextContents()).toEqual(["0", "1", "0"]);
  expect(await exported.getByRole("definition").allTextContents()).toEqual(["1", "0"]);
  expect(await exported.textContent()).toContain("It fell behind");
  expect(await axeFindings(page)).toEqual([]);
  await page.setViewportSize({ width: 360, height: 740 });
  expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(360);
});
