import { expect, test } from "vitest";
import { runStory } from "../../../cluster-sim/runner/run.ts";
import { drawStory } from "../../../cluster-sim/stories/story.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";

/** In seed 28 a rollback overtakes the last bytes of an image, and the disk then fills. */
const SEEDS = [...new Set([28, ...sampleSeeds(2, 300)])];

test.for(SEEDS)("edges and an export follow a hub through faults (seed %i)", async (seed) => {
  const { findings, requests } = await runStory(drawStory({ seed, scenario: "edges", safetyMs: 12_000 }));

  expect(findings).toEqual([]);
  expect(requests["checked moves"]).toBeGreaterThan(0);
});
