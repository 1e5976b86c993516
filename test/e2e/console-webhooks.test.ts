import { expect, test } from "vitest";
import { startLab } from "../../cluster-sim/lab/lab.ts";
import { axeFindings, launchBrowser } from "../support/clients/browser.ts";
import { type } from "../support/clients/cli-session.ts";
import { needs } from "../support/runner/requirements.ts";
import { startScriptedServer } from "../support/servers/scripted-server.ts";

const LONG_NAME = "long".repeat(15);

test("the console shows each webhook's deliveries by region, and sends a test", needs("chromium"), async () => {
  await using stack = new AsyncDisposableStack();
  await using receiver = await startScriptedServer(({ url }) => ({ status: url.pathname === "/ok" ? 200 : 503 }));
  const lab = stack.adopt(await startLab({ regions: ["eu", "ap"] }), async (started) => await started.stop());
  await using browser = await launchBrowser();
  const [eu, ap] = [lab.node("eu").registry, lab.node("ap").registry];
  const page = await browser.newPage({ reducedMotion: "reduce" });
  await page.goto(`http://${eu}/#/webhooks`);
  await page.getByText("There are no webhooks").waitFor();

  const webhooks = [
    { name: "deploy", url: `http://${receiver.host}/ok`, match: "prod/**" },
    { name: "broken", url: `http://${receiver.host}/down`, events: ["tag.moved"] },
    { name: LONG_NAME, urlSecret: "chat-url", format: "slack" },
  ];
  const body = JSON.stringify({ text: JSON.stringify({ webhooks }) });
  expect((await fetch(`http://${ap}/api/v1/policies`, { method: "PUT", body })).status).toBe(200);
  await type(["push", "sample:hello", `${ap}/prod/app:v1`]);
  const card = (name: string) => page.getByRole("region", { name, exact: true });
  const row = (name: string, region: string) => card(name).getByRole("row", { name: new RegExp(`^${region} `) });
  await row("deploy", "ap").getByText("HTTP 200").waitFor();
  await row("broken", "ap").getByText("HTTP 503").waitFor();
  await row(LONG_NAME, "eu").getByText("paused").waitFor();

  expect(await row("broken", "ap").innerText()).toMatch(/failing\s+1 oldest/);
  expect(await row("broken", "eu").innerText()).toMatch(/ok\s+0\s+none yet/);
  for (const name of ["deploy", "broken", LONG_NAME]) await card(name).getByRole("button").click();
  await card("deploy").getByText("The test from eu-1 was accepted: HTTP 200").waitFor();
  await card("broken").getByText("The test from eu-1 failed: HTTP 503").waitFor();
  expect(await card(LONG_NAME).getByRole("status").innerText()).toContain("chat-url");
  expect(await axeFindings(page)).toEqual([]);
  await page.setViewportSize({ width: 360, height: 740 });
  expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(360);
});
