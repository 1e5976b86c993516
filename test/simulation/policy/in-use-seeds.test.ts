import { expect, test } from "vitest";
import { DELETES_JUDGED, LISTED_JUDGED } from "../../../cluster-sim/in-use/in-use-run.ts";
import { runStory } from "../../../cluster-sim/runner/run.ts";
import { drawStory } from "../../../cluster-sim/stories/story.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";

test("retention deletes no image that was reported before its last barrier", async () => {
  const judged = new Set<string>();
  for (const seed of sampleSeeds(3, 40)) {
    const { findings, requests } = await runStory(drawStory({ seed, scenario: "in-use", safetyMs: 30_000 }));

    expect(findings, `seed ${seed}`).toEqual([]);
    for (const what of Object.keys(requests)) judged.add(what);
  }
  expect([...judged]).toEqual(expect.arrayContaining([DELETES_JUDGED, LISTED_JUDGED]));
});
