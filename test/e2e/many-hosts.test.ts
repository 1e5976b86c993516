/** A small rollout. `rollout.test.ts` has TLS, accounts and stock clients, and in the soak 1,000 hosts. */
import { randomBytes } from "node:crypto";
import { expect, onTestFinished, test } from "vitest";
import { startLab } from "../../cluster-sim/lab/lab.ts";
import { untilCaughtUp } from "../../cluster-sim/lab/mesh.ts";
import { RegionClient, sha256 } from "../support/clients/region-client.ts";
import { WAIT_MS_MAX } from "../support/eventually.ts";
import { applyPolicy } from "../support/fixtures/lazy-policy.ts";

const HOSTS = 100;
/** Too large for the cache in memory. */
const LAYER_BYTES = 1_200_000;

test("100 hosts pull at once in a region that lacks the layer, none fails, and it crosses once", async () => {
  const lab = await startLab({ regions: ["eu", "us"] });
  onTestFinished(async () => await lab.stop());
  await untilCaughtUp(lab.nodes, WAIT_MS_MAX);
  const [eu, us] = [new RegionClient(lab.node("eu")), new RegionClient(lab.node("us"))];
  await applyPolicy(eu.registry, 'replication: [{ match: "**", regions: { "*": lazy }, minRegions: 1 }]');
  const layer = randomBytes(LAYER_BYTES);
  const digest = await eu.pushImage("app", ["v1"], [layer]);
  await expect.poll(async () => await us.digestOf("app", "v1")).toBe(digest);
  const crossedBytes = async () => await us.metric("meridian_wan_bytes_total", { kind: "blob" });
  expect(await crossedBytes()).toBe(0);

  const pulls = await Promise.all(Array.from({ length: HOSTS }, async () => await us.pullBlob("app", sha256(layer))));

  expect(pulls.filter(({ isIntact }) => isIntact)).toHaveLength(HOSTS);
  expect(await crossedBytes()).toBe(LAYER_BYTES);
});
