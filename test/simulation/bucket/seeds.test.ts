import { expect, test } from "vitest";
import { PULLS_WITHOUT_OWNER } from "../../../cluster-sim/bucket/bucket-run.ts";
import { LOSSES_JUDGED } from "../../../cluster-sim/bucket/ledger.ts";
import { runStory } from "../../../cluster-sim/runner/run.ts";
import { drawStory } from "../../../cluster-sim/stories/story.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";

test("nodes that share a bucket lose no image amid collection, evictions, reclaims and restores", async () => {
  const judged = { losses: 0, pulls: 0 };
  // Seed 7 destroys nodes that hold resident images, which a small sample may not do.
  for (const seed of new Set([7, ...sampleSeeds(2, 30)])) {
    const { findings, requests } = await runStory(drawStory({ seed, scenario: "bucket", safetyMs: 60_000 }));

    expect(findings, `seed ${seed}`).toEqual([]);
    judged.losses += requests[LOSSES_JUDGED] ?? 0;
    judged.pulls += requests[PULLS_WITHOUT_OWNER] ?? 0;
  }
  expect(judged.losses).toBeGreaterThan(0);
  expect(judged.pulls).toBeGreaterThan(0);
});
