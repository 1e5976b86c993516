import { expect, test } from "vitest";

import { runStory } from "../../../cluster-sim/runner/run.ts";
import { drawStory } from "../../../cluster-sim/stories/story.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";
import { grpcWire } from "../../support/simulated/grpc-wire.ts";

const SEEDS = sampleSeeds(3, 50);

test(`whole nodes under faults keep every promise over the real encoding: ${SEEDS.length} seeds`, async () => {
  const wire = grpcWire();
  const found: string[] = [];

  for (const seed of SEEDS) {
    const { findings } = await runStory(drawStory({ seed, scenario: "swarm", safetyMs: 6_000 }), { wire });
    found.push(...findings.map(({ invariant, what }) => `seed ${seed}: ${invariant}: ${what}`));
  }

  expect(found).toEqual([]);
});
