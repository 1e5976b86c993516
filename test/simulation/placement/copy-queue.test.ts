import { expect, test } from "vitest";
import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { CopyQueue } from "../../../nodes/cluster/placement/copy-queue.ts";
import { Workers } from "../../../nodes/cluster/runtime/worker.ts";
import { PullingNode } from "../../support/simulated/pulling-node.ts";

test("a new push goes before the backfill of its lane, and another lane waits for neither", async () => {
  const { world, directory, timers, telemetry } = await PullingNode.start();
  const workers = new Workers({ clock: new SimClock(world), timers, telemetry });
  const queue = new CopyQueue({ workers, directory, timers, telemetry });
  const begun: string[] = [];
  const add = (key: string, lane: string, isBackfill: boolean): void => {
    const run = async (): Promise<boolean> => {
      begun.push(key);
      await timers.sleep(100);
      return true;
    };
    queue.add({ key, lane, isBackfill, run });
  };

  for (let index = 0; index < 10; index += 1) add(`old ${index}`, "slow", true);
  add("new", "slow", false);
  add("other", "fast", true);
  await world.runFor(1_000);

  expect(begun.slice(8)).toEqual(["other", "new", "old 8", "old 9"]);
});

test("failed jobs beyond the bound are dropped, and their owner is told", async () => {
  const { world, directory, timers, telemetry } = await PullingNode.start();
  const workers = new Workers({ clock: new SimClock(world), timers, telemetry });
  const queue = new CopyQueue({ workers, directory, timers, telemetry, retriesMax: 2 });
  const dropped: string[] = [];

  for (const key of ["a", "b", "c"]) {
    queue.add({ key, lane: "", run: async () => false, onDropped: () => dropped.push(key) });
  }
  await world.runFor(1_000);

  expect([dropped, queue.has("a"), queue.has("c")]).toEqual([["c"], true, false]);
});

test("the worker shows the jobs, and a stop waits for those that run", async () => {
  const { world, directory, timers, telemetry } = await PullingNode.start();
  const workers = new Workers({ clock: new SimClock(world), timers, telemetry });
  const queue = new CopyQueue({ workers, directory, timers, telemetry });
  let hasEnded = false;
  const run = async (): Promise<boolean> => {
    await timers.sleep(5_000);
    hasEnded = true;
    return true;
  };
  workers.start();

  queue.add({ key: "slow", lane: "", run });
  await world.runFor(2_000);
  expect(workers.status()).toEqual([{ name: "copy-blobs", state: "busy", backlog: 1, failures: 0 }]);

  await world.run(workers.stop());
  expect(hasEnded).toBe(true);
});
