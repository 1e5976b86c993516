/** A second machine that was given the configuration of a running node. */
import { expect, test } from "vitest";

import { index } from "../../support/fixtures/oci-fixtures.ts";
import { startTestCluster } from "../../support/test-node.ts";

test("a node whose own address leads to another of its name refuses pushes, which nobody would replicate", async () => {
  await using cluster = await startTestCluster("twins");
  await using twin = await cluster.eu.startTwin(cluster.us);

  await expect
    .poll(async () => (await twin.client.putManifest("shop/app", "v1", index([]))).body.toString())
    .toContain("another node called eu-1 answers at");
  expect((await twin.client.get("/healthz/region")).status).toBe(503);

  expect((await cluster.eu.client.putManifest("shop/app", "v2", index([]))).status).toBe(201);
});
