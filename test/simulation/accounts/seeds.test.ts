import { expect, test } from "vitest";
import { runStory } from "../../../cluster-sim/runner/run.ts";
import { drawStory } from "../../../cluster-sim/runner/story.ts";
import { effort } from "../../support/runner/effort.ts";

const EXAMINED = ["account", "password", "token", "key", "right"].map((what) => `ended ${what}s examined`);

test("no ended credential or right works after cuts, wipes and joins", {
  timeout: effort(120_000, 3_600_000),
}, async () => {
  const missing = new Set(["cut", "wipe", "join", "accepted outside", "admitted", ...EXAMINED]);

  for (let seed = 1; seed <= effort(1, 200) || (missing.size > 0 && seed <= 20); seed += 1) {
    const { findings, requests } = await runStory(
      drawStory({ seed, scenario: "accounts", safetyMs: effort(20_000, 60_000) }),
    );
    expect({ seed, findings }).toEqual({ seed, findings: [] });
    for (const what of Object.keys(requests)) missing.delete(what);
  }

  expect([...missing]).toEqual([]);
});
