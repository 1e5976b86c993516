/** Retention and the collection after it, on real processes. */
import { randomBytes } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { RegionClient, sha256 } from "../support/clients/region-client.ts";
import { eventually } from "../support/eventually.ts";
import { LAYER_BYTES, startCollectingLab, WITHIN_MS } from "./collecting-lab.ts";

const { lab, meridian, filesOf, expectPulledEverywhere } = await startCollectingLab();

test("a retention rule frees the disks of all three regions, and the kept image is pulled whole", async () => {
  const [base, old, latest] = [randomBytes(LAYER_BYTES), randomBytes(LAYER_BYTES), randomBytes(LAYER_BYTES)];
  const eu = new RegionClient(lab.node("eu"));
  for (const [tag, layer] of Object.entries({ old, latest })) {
    // On a busy machine a push may outlast this grace period, and is then refused.
    await vi.waitFor(async () => await eu.pushImage("ci/app", [tag], [base, layer]), WITHIN_MS);
  }
  await expectPulledEverywhere("ci/app", "old", [base, old]);
  // A pull ends before its copy is stored.
  await eventually(async () => (await filesOf([old])) === 3);
  const policy = join(lab.dataDirectory, "policy.yaml");
  await writeFile(policy, 'retention: [{ match: "ci/**", keepLast: 1, untagged: 1s }]');
  await meridian("policy", "apply", policy);

  expect(await meridian("gc", "run")).toContain("deleted by retention: tags 1,");
  await eventually(async () => {
    await meridian("gc", "run");
    return (await filesOf([old])) === 0;
  }, WITHIN_MS);

  await expectPulledEverywhere("ci/app", "latest", [base, latest]);
  expect(await meridian("gc", "why", sha256(base))).toMatch(/needed by:\n {2}ci\/app@sha256:/);
  expect(await meridian("gc", "why", sha256(old))).toContain("not stored\nno manifest names it");
  expect(await meridian("gc", "status")).toMatch(/ap-1 +on .*KiB/);
  expect(await meridian("gc", "plan")).toContain("WOULD REMOVE");
  expect(await meridian("status")).toContain("garbage collection: on");
});
