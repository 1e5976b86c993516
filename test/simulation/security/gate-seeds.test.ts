import { expect, test } from "vitest";
import { GATE_COUNTS } from "../../../cluster-sim/gates/gates-run.ts";
import { runStory } from "../../../cluster-sim/runner/run.ts";
import { drawStory } from "../../../cluster-sim/stories/story.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";

test("no node serves an image that its own verdict blocks, and the verdicts converge", async () => {
  const judged = new Set<string>();
  for (const seed of sampleSeeds(6, 40)) {
    const { findings, requests } = await runStory(drawStory({ seed, scenario: "gates", safetyMs: 60_000 }));

    expect(findings, `seed ${seed}`).toEqual([]);
    for (const what of Object.keys(requests)) judged.add(what);
  }
  expect([...judged]).toEqual(expect.arrayContaining([...GATE_COUNTS]));
});
