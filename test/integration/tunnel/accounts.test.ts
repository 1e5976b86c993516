/** A node joins a cluster's accounts only after it has inspected a member, over a connection of its own. */
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { reservedPort } from "../../support/reserved-port.ts";
import { openProxyLink } from "../../support/wan/proxy-link.ts";
import { openRegions, type RegionNode } from "./regions.ts";

async function expectAccounts({ logs }: RegionNode): Promise<void> {
  await expect.poll(() => logs.join("\n"), { timeout: 120_000 }).toContain("this node enforces the cluster's accounts");
}

test("an emptied node gets the accounts back from a distant member that only dials out", async () => {
  await using regions = await openRegions();
  // At this round trip, an inspection through the tunnel outlasts its first timeout.
  await using link = openProxyLink({ roundTripMs: 900, bytesPerSecond: 10_000_000, lossPercent: 0 });
  const auth = { initialPasswordFile: join(regions.folder.path, "password") };
  await writeFile(auth.initialPasswordFile, "a long first password");
  const port = await reservedPort();
  const regionUrl = `https://${await link.expose(link.source, port)}`;
  const inUs = { auth, port, regionUrl, peers: { tunnel: true } };
  const founder = await regions.start("us-1", inUs);
  await expectAccounts(founder);
  await expectAccounts(await regions.start("dc-1", { auth, peers: { dialOut: true }, join: [regionUrl] }));

  await founder.stop();
  await rm(join(regions.folder.path, "us-1"), { recursive: true });
  // A seed that never answers keeps the node from founding a cluster of its own.
  const emptied = await regions.start("us-1", { ...inUs, join: [`127.0.0.1:${await reservedPort()}`] });

  await expectAccounts(emptied);
  expect(emptied.logs).toContain('this node joins a cluster with accounts {"peer":"dc-1"}');
}, 300_000);
