import { describe, expect, test } from "vitest";

import { World } from "../../../cluster-sim/world.ts";

describe("a simulated world", () => {
  test("simulates a day in an instant", async () => {
    const world = new World();
    const rang: number[] = [];
    world.after(86_400_000, () => rang.push(world.nowMs));

    await world.runFor(86_400_000);

    expect(rang).toEqual([86_400_000]);
    expect(world.nowMs).toBe(86_400_000);
  });

  test("runs nothing before it is due", async () => {
    const world = new World();
    const rang: string[] = [];
    world.after(11, () => rang.push("late"));

    await world.runFor(10);
    expect(rang).toEqual([]);
    await world.runFor(1);

    expect(rang).toEqual(["late"]);
  });

  test("runs everything that follows from an event at the same instant", async () => {
    const world = new World();
    const times: number[] = [];
    const chain = async (): Promise<void> => {
      await world.delay(5);
      for (let step = 0; step < 1_000; step += 1) await Promise.resolve();
      times.push(world.nowMs);
      await world.delay(5);
      times.push(world.nowMs);
    };

    await world.run(chain());

    expect(times).toEqual([5, 10]);
  });

  test("reports a promise that can never settle", async () => {
    await expect(new World("a seed").run(Promise.withResolvers<never>().promise)).rejects.toThrow(
      "nothing is left to happen at 0 ms, and a promise is still open (seed a seed)",
    );
  });

  test("returns or throws the outcome of a promise", async () => {
    const world = new World();
    const failing = async (): Promise<never> => {
      await world.delay(1);
      throw new Error("no");
    };

    expect(await world.run(Promise.resolve("yes"))).toBe("yes");
    await expect(world.run(failing())).rejects.toThrow("no");
  });

  test("becomes idle when nothing more is due", async () => {
    const world = new World();
    let left = 100;
    const again = (): void => {
      left -= 1;
      if (left > 0) world.after(7, again);
    };
    world.after(7, again);

    await world.runUntilIdle();

    expect([left, world.nowMs]).toEqual([0, 700]);
  });

  test("does not take the backlog of a long stall in a large cluster for an endless loop", async () => {
    const world = new World();
    let delivered = 0;
    for (let message = 0; message < 50_000; message += 1) world.after(7, () => (delivered += 1));

    await world.runFor(100);

    expect(delivered).toBe(50_000);
  });

  test("reports an endless loop in which time does not advance", async () => {
    const world = new World();
    const again = (): void => void world.after(0, again);
    world.after(7, again);

    await expect(world.runFor(100)).rejects.toThrow("time passes (at 7 ms, seed 1)");
  });
});
