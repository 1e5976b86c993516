import { expect, test } from "vitest";
import { CLEAN_UPS_JUDGED, DELETED_JUDGED, THAWED_JUDGED } from "../../../cluster-sim/away/verdicts.ts";
import { runStory } from "../../../cluster-sim/runner/run.ts";
import { drawStory } from "../../../cluster-sim/stories/story.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";

test("clean-up goes on while members are absent, and their return loses nothing", async () => {
  const judged = new Set<string>();
  for (const seed of sampleSeeds(3, 40)) {
    const { findings, requests } = await runStory(drawStory({ seed, scenario: "away", safetyMs: 60_000 }));

    expect(findings, `seed ${seed}`).toEqual([]);
    for (const what of Object.keys(requests)) judged.add(what);
  }
  expect([...judged]).toEqual(expect.arrayContaining([CLEAN_UPS_JUDGED, THAWED_JUDGED, DELETED_JUDGED]));
});
