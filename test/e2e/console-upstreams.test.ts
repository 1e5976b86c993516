import { expect, test } from "vitest";
import { axeFindings, launchBrowser } from "../support/clients/browser.ts";
import { needs } from "../support/runner/requirements.ts";
import { startTestNode } from "../support/test-node.ts";
import { FAULTS, startHttpUpstream } from "../support/upstreams/http-upstream.ts";

test("the console shows an upstream's figures, its last error and its images", needs("chromium"), async () => {
  await using upstream = await startHttpUpstream();
  await using node = await startTestNode();
  await using browser = await launchBrowser();
  const { client } = node;
  const page = await browser.newPage({ baseURL: `http://127.0.0.1:${node.port}/`, reducedMotion: "reduce" });
  await page.goto("#/upstreams");
  await page.getByText("No upstreams").waitFor();

  const text = JSON.stringify({ upstreams: [{ prefix: "docker.io", url: upstream.url, unusedFor: "30d" }] });
  await client.send("PUT", "/api/v1/policies", { body: JSON.stringify({ text }) });
  const { manifest, blobs } = upstream.publish("library/app", "v1");
  for (const _ of [1, 2, 3]) {
    await client.get("/v2/docker.io/library/app/manifests/v1");
    for (const { digest } of blobs) await client.get(`/v2/docker.io/library/app/blobs/${digest}`);
  }
  upstream.fault = FAULTS.failing;
  await client.get("/v2/docker.io/library/web/manifests/v1");
  await page.reload();
  await page.getByText("docker.io/library/web").waitFor();

  const bytes = blobs[0].bytes.length + blobs[1].bytes.length;
  expect(await page.getByRole("definition").allTextContents()).toEqual([
    "2",
    "1",
    "0",
    `${bytes} B`,
    `${2 * bytes} B`,
    "1",
  ]);
  expect(await axeFindings(page)).toEqual([]);
  await page.setViewportSize({ width: 360, height: 740 });
  expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(360);
  await page.goto("#/repositories/docker.io/library/app:v1");
  await page.getByText(manifest.digest).first().waitFor();
});
