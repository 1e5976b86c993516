import { expect, test } from "vitest";
import { runStory } from "../../../cluster-sim/runner/run.ts";
import { drawStory } from "../../../cluster-sim/stories/story.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";

test.for(sampleSeeds(2, 300))("edges and an export follow a hub through faults (seed %i)", async (seed) => {
  const { findings, requests } = await runStory(drawStory({ seed, scenario: "edges", safetyMs: 12_000 }));

  expect(findings).toEqual([]);
  expect(requests["checked moves"]).toBeGreaterThan(0);
});
