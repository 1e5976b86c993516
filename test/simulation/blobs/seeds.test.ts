import { expect, test } from "vitest";
import { PULLS_JUDGED } from "../../../cluster-sim/pulls/pulls-run.ts";
import { runStory } from "../../../cluster-sim/runner/run.ts";
import { drawStory } from "../../../cluster-sim/stories/story.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";

test("a pull succeeds while a path leads to its layers", async () => {
  let judged = 0;
  for (const seed of sampleSeeds(3, 40)) {
    const { findings, requests } = await runStory(drawStory({ seed, scenario: "pulls", safetyMs: 20_000 }));

    expect(findings, `seed ${seed}`).toEqual([]);
    judged += requests[PULLS_JUDGED] ?? 0;
  }
  expect(judged).toBeGreaterThan(0);
});
