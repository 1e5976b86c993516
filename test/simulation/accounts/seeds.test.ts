import { expect, test } from "vitest";
import { runStory } from "../../../cluster-sim/runner/run.ts";
import { drawStory } from "../../../cluster-sim/stories/story.ts";
import { effort, IS_SOAK, sampleSeeds } from "../../support/runner/effort.ts";

const EXAMINED = ["account", "password", "token", "key", "right", "membership", "group right", "file line"].map(
  (what) => `ended ${what}s examined`,
);
const EVICTION = ["evicted across a cut", "keys after an eviction examined"];

test("no ended credential or right works after cuts, wipes and joins, and an evicted node knows no valid key", {
  timeout: effort(600_000, 3_600_000),
}, async () => {
  const missing = new Set(["cut", "wipe", "join", "accepted outside", "admitted", ...EXAMINED, ...EVICTION]);

  for (const seed of sampleSeeds(40, 200)) {
    // A sample ends as soon as it has seen every situation.
    if (!IS_SOAK && missing.size === 0) break;
    const { findings, requests } = await runStory(drawStory({ seed, scenario: "accounts", safetyMs: 60_000 }));
    expect({ seed, findings }).toEqual({ seed, findings: [] });
    for (const what of Object.keys(requests)) missing.delete(what);
  }

  expect([...missing]).toEqual([]);
});

test("a token that was ended by a logout stays ended after cuts, crashes and wipes", {
  timeout: effort(600_000, 3_600_000),
}, async () => {
  for (const seed of sampleSeeds(2, 100)) {
    const { findings, requests } = await runStory(drawStory({ seed, scenario: "logouts", safetyMs: 20_000 }));

    expect({ seed, findings }).toEqual({ seed, findings: [] });
    expect(requests["ended logouts examined"]).toBeGreaterThan(0);
  }
});

test("concurrent OIDC sections admit only whom all of them do, equally at every node", {
  timeout: effort(600_000, 3_600_000),
}, async () => {
  let conflicts = 0;
  for (const seed of sampleSeeds(20, 100)) {
    if (!IS_SOAK && conflicts > 0) break;
    const { findings, requests } = await runStory(drawStory({ seed, scenario: "oidc", safetyMs: 30_000 }));

    expect({ seed, findings }).toEqual({ seed, findings: [] });
    conflicts += requests["concurrent sections examined"] ?? 0;
  }
  expect(conflicts).toBeGreaterThan(0);
});

test("secrets and keys converge through partitions, joins, leaves, evictions and restores, and no backup has one", {
  timeout: effort(600_000, 3_600_000),
}, async () => {
  const judged = ["secrets", "lost secrets", "exposed secrets", "former members"].map((what) => `${what} judged`);
  const missing = new Set(["isolate", "wipe", "restore", "leave", "evict", "admit", ...judged]);
  for (const seed of sampleSeeds(40, 100)) {
    if (!IS_SOAK && missing.size === 0) break;
    const { findings, requests } = await runStory(drawStory({ seed, scenario: "secrets", safetyMs: 60_000 }));

    expect({ seed, findings }).toEqual({ seed, findings: [] });
    for (const what of Object.keys(requests)) missing.delete(what);
  }
  expect([...missing]).toEqual([]);
});
