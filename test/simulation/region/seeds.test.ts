import { expect, test } from "vitest";
import { RACES_JUDGED, READS_JUDGED } from "../../../cluster-sim/region/region-run.ts";
import { runStory } from "../../../cluster-sim/runner/run.ts";
import { drawStory } from "../../../cluster-sim/stories/story.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";

test("clients that change node at each request see their writes, and an immutable tag has one winner", async () => {
  const judged = { reads: 0, races: 0 };
  for (const seed of sampleSeeds(3, 30)) {
    const { findings, requests } = await runStory(drawStory({ seed, scenario: "region", safetyMs: 60_000 }));

    expect(findings, `seed ${seed}`).toEqual([]);
    judged.reads += requests[READS_JUDGED] ?? 0;
    judged.races += requests[RACES_JUDGED] ?? 0;
  }
  expect(judged.reads).toBeGreaterThan(0);
  expect(judged.races).toBeGreaterThan(0);
});
