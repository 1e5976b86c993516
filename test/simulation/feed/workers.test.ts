import { expect, test } from "vitest";
import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { SimTelemetry } from "../../../cluster-sim/ports/sim-telemetry.ts";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import { World } from "../../../cluster-sim/world.ts";
import { pause } from "../../../nodes/cluster/runtime/deadline.ts";
import { Workers } from "../../../nodes/cluster/runtime/worker.ts";

function setUp() {
  const world = new World();
  const [timers, telemetry] = [new SimTimers(world), new SimTelemetry()];
  const workers = new Workers({ clock: new SimClock(world), timers, telemetry });
  const waitForWork = async (signal: AbortSignal) => await pause(timers, 60_000, signal);
  return { world, timers, telemetry, workers, waitForWork };
}

test("a worker that fails is tried again after growing pauses, and keeps its last error", async () => {
  const { world, telemetry, workers, waitForWork } = setUp();
  const startsMs: number[] = [];
  const work = async () => {
    startsMs.push(world.nowMs);
    if (startsMs.length <= 3) throw new Error("no luck");
    return "idle" as const;
  };
  workers.add({ name: "a", work, waitForWork, backlog: () => 7 });
  workers.start();

  await world.runFor(2_000);
  expect(workers.status()).toMatchObject([{ state: "failing", backlog: 7 }]);
  await world.runFor(10_000);
  expect(workers.status()).toMatchObject([{ state: "idle", lastError: { message: "no luck" } }]);
  expect(startsMs).toEqual([0, 1_000, 3_000, 7_000]);
  expect(telemetry.read("meridian_worker_errors_total", { worker: "a" })).toBe(3);
});

test("a busy worker rests for as long as it has worked", async () => {
  const { world, timers, workers, waitForWork } = setUp();
  const startsMs: number[] = [];
  const work = async () => {
    startsMs.push(world.nowMs);
    await timers.sleep(100);
    return startsMs.length < 3 ? "busy" : "done";
  };
  workers.add({ name: "a", work, waitForWork });
  workers.start();
  await world.runFor(100_000);

  expect(startsMs).toEqual([0, 200, 400]);
});

test("periodic workers wake together, however long their steps take", async () => {
  const { world, timers, workers } = setUp();
  const startsMs: Record<"quick" | "slow", number[]> = { quick: [], slow: [] };
  workers.every(1_000, { name: "quick", work: () => void startsMs.quick.push(world.nowMs) });
  const work = async () => {
    startsMs.slow.push(world.nowMs);
    await timers.sleep(30);
  };
  workers.every(2_000, { name: "slow", work });
  await world.runFor(250);
  workers.start();

  await world.runFor(4_000);

  expect(startsMs).toEqual({ quick: [250, 1_000, 2_000, 3_000, 4_000], slow: [250, 2_000, 4_000] });
});

test("a stop waits for every step, and then closes the workers from the last to the first", async () => {
  const { world, timers, workers, waitForWork } = setUp();
  const order: string[] = [];
  for (const name of ["a", "b"]) {
    const work = async () => {
      await timers.sleep(100);
      order.push(`${name} worked`);
      return "idle" as const;
    };
    workers.add({ name, work, waitForWork, close: async () => void order.push(`${name} closed`) });
  }
  workers.start();
  await world.run(workers.stop());

  expect(order).toEqual(["a worked", "b worked", "b closed", "a closed"]);
  expect(timers.pending).toBe(0);
});
