import { expect, test } from "vitest";
import { runStory } from "../../../cluster-sim/runner/run.ts";
import { drawStory } from "../../../cluster-sim/stories/story.ts";
import { invariant } from "../../../shared/invariant.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";

/**
 * In seed 109 a release arrives before its tag, and before the release that it replaces. In the next two, an exporting
 * node has the move of a tag, but not yet its manifest.
 */
const SEEDS = [...new Set([109, 106_013, 106_155, ...sampleSeeds(2, 300)])];

test.for(SEEDS)("edges and an export follow a hub through faults (seed %i)", async (seed) => {
  const { findings, requests } = await runStory(drawStory({ seed, scenario: "edges", safetyMs: 12_000 }));

  expect(findings).toEqual([]);
  expect(requests["checked moves"]).toBeGreaterThan(0);
});

test("without deltas, a rollback overtakes the last bytes of an image, and the disk then fills", async () => {
  const { settings, ...story } = drawStory({ seed: 28, scenario: "edges", safetyMs: 12_000 });
  invariant(settings.edgePlan !== undefined, "the scenario has a plan");
  const edgePlan = { ...settings.edgePlan, deltaFaults: undefined };

  const { findings, requests } = await runStory({ ...story, settings: { ...settings, edgePlan } });

  expect(findings).toEqual([]);
  expect(requests["checked moves"]).toBeGreaterThan(0);
});
