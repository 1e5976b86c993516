import { expect, test } from "vitest";
import { RELEASES_JUDGED } from "../../../cluster-sim/immutable/immutable-run.ts";
import { runStory } from "../../../cluster-sim/runner/run.ts";
import { drawStory } from "../../../cluster-sim/stories/story.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";

test("a release keeps its digest through cuts and crashes at each of its steps", async () => {
  let judged = 0;
  for (const seed of sampleSeeds(2, 30)) {
    const { findings, requests } = await runStory(drawStory({ seed, scenario: "immutable", safetyMs: 40_000 }));

    expect(findings, `seed ${seed}`).toEqual([]);
    judged += requests[RELEASES_JUDGED] ?? 0;
  }
  expect(judged).toBeGreaterThan(0);
});
