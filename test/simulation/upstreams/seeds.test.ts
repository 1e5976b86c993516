import { expect, test } from "vitest";
import { runStory } from "../../../cluster-sim/runner/run.ts";
import { drawStory } from "../../../cluster-sim/stories/story.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";

test.for(sampleSeeds(2, 200))("no upstream makes a blob readable that it has not sent (seed %i)", async (seed) => {
  const { findings, requests } = await runStory(drawStory({ seed, scenario: "upstreams", safetyMs: 20_000 }));

  expect(findings).toEqual([]);
  expect(requests["reads of a secret"]).toBeGreaterThan(0);
});
