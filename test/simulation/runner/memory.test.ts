/** One process runs thousands of worlds, so none may outlive its use. */
import { queryObjects } from "node:v8";
import { expect, test } from "vitest";
import { abortListenerScope } from "../../../cluster-sim/abort-listeners.ts";
import { runStory } from "../../../cluster-sim/runner/run.ts";
import { N1, sees, told } from "../../../cluster-sim/stories/telling.ts";
import { World } from "../../../cluster-sim/world.ts";
import { startNumbered } from "../../support/simulated/numbered-cluster.ts";

/** Counts after a full garbage collection. The tests poll, because a weak reference keeps its target for a moment. */
function countWorlds(): number {
  return queryObjects(World, { format: "count" });
}

test("nodes that have stopped leave nothing in memory", async () => {
  const before = countWorlds();

  await startNumbered({ nodes: 2 }).then(async (cluster) => await cluster.stopAll());

  await expect.poll(countWorlds).toBeLessThanOrEqual(before);
});

test("nodes that still run at the end of a scope leave nothing in memory", async () => {
  const before = countWorlds();

  {
    using _ = abortListenerScope();
    await startNumbered({ nodes: 2 });
  }

  await expect.poll(countWorlds).toBeLessThanOrEqual(before);
});

test("a story that a finding has ended while its nodes ran leaves nothing in memory", async () => {
  const before = countWorlds();

  const { findings } = await runStory(told(1, { nodes: 2, forMs: 500, trafficMs: 0, work: [sees(0, N1, 1)] }));

  expect(findings).toHaveLength(1);
  await expect.poll(countWorlds).toBeLessThanOrEqual(before);
});
