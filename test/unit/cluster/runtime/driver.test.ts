import { getEventListeners } from "node:events";
import { describe, expect, test } from "vitest";
import { SimClock } from "../../../../cluster-sim/ports/sim-clock.ts";
import { SimTimers } from "../../../../cluster-sim/ports/sim-timers.ts";
import { World } from "../../../../cluster-sim/world.ts";
import { Alarm } from "../../../../nodes/cluster/runtime/alarm.ts";
import { unlessAborted, withTimeout } from "../../../../nodes/cluster/runtime/deadline.ts";
import { Driver } from "../../../../nodes/cluster/runtime/driver.ts";
import { IdleTimeout } from "../../../../nodes/cluster/runtime/idle-timeout.ts";
import { LatestMailbox } from "../../../../nodes/cluster/runtime/latest.ts";
import { Notifier } from "../../../../nodes/cluster/runtime/notifier.ts";
import { Tasks } from "../../../../nodes/cluster/runtime/tasks.ts";

const NEVER = new AbortController().signal;

function parts(): { readonly world: World; readonly clock: SimClock; readonly timers: SimTimers } {
  const world = new World();
  return { world, clock: new SimClock(world), timers: new SimTimers(world) };
}

describe("the driver", () => {
  test("performs the effects of one input before it processes the next, even one that arises in the meantime", () => {
    const performed: string[] = [];
    const machine = { step: (input: string): readonly string[] => [`${input}1`, `${input}2`] };
    const driver: Driver<string, string> = new Driver(machine, (effect) => {
      performed.push(effect);
      if (effect === "a1") driver.dispatch("b");
    });

    driver.dispatch("a");

    expect(performed).toEqual(["a1", "a2", "b1", "b2"]);
  });

  test("continues with the next input after an effect has thrown", () => {
    const performed: string[] = [];
    const driver = new Driver({ step: (input: string) => [input] }, (effect) => {
      if (effect === "bad") throw new Error("bad");
      performed.push(effect);
    });

    expect(() => driver.dispatch("bad")).toThrow("bad");
    driver.dispatch("good");

    expect(performed).toEqual(["good"]);
  });
});

describe("an alarm", () => {
  test("rings once, at the time that was set last", async () => {
    const { world, clock, timers } = parts();
    const next: number[] = [];
    const alarm = new Alarm({ clock, timers }, () => next.push(world.nowMs));

    alarm.setTo(50);
    alarm.setTo(80);
    await world.runUntilIdle();

    expect(next).toEqual([80]);
  });
});

describe("a group of tasks", () => {
  test("has ended when the last task has ended, including those that other tasks started", async () => {
    const { world, timers } = parts();
    const tasks = new Tasks();
    const done: string[] = [];
    tasks.begin(async () => {
      await timers.sleep(10);
      tasks.begin(async () => {
        await timers.sleep(10);
        done.push("second");
      });
      done.push("first");
    });

    await world.run(tasks.ended());

    expect(done).toEqual(["first", "second"]);
  });
});

describe("a notifier", () => {
  test("remembers a ring that nobody waited for, but only one", async () => {
    const { world, timers } = parts();
    const notifier = new Notifier();
    notifier.notify();
    notifier.notify();

    await world.run(notifier.nextWithin(timers, 100, NEVER));
    const first = world.nowMs;
    await world.run(notifier.nextWithin(timers, 100, NEVER));

    expect([first, world.nowMs]).toEqual([0, 100]);
  });

  test("wakes a waiting caller when it rings, at the timeout, and when the caller aborts", async () => {
    const { world, timers } = parts();
    const notifier = new Notifier();
    const ending = new AbortController();
    timers.after(10, () => notifier.notify());
    timers.after(40, () => ending.abort());

    await world.run(notifier.nextWithin(timers, 1_000, NEVER));
    const next = world.nowMs;
    await world.run(notifier.nextWithin(timers, 20, NEVER));
    const late = world.nowMs;
    await world.run(notifier.next(ending.signal));

    expect([next, late, world.nowMs]).toEqual([10, 30, 40]);
  });
});

describe("a queue of the latest values", () => {
  test("gives a slow reader only the latest value of each kind", async () => {
    const latest = new LatestMailbox<{ readonly kind: "even" | "odd"; readonly value: number }>();
    const put = (value: number): void => latest.put({ kind: value % 2 === 0 ? "even" : "odd", value });
    const read: number[] = [];
    for (const value of [1, 2, 3]) put(value);
    for await (const { value } of latest) {
      read.push(value);
      if (value % 2 === 0) put(value + 10);
      put(value + 20);
      if (value > 40) latest.close();
    }

    expect(read).toEqual([3, 2, 23, 22, 43]);
  });

  test("ends the loop of a waiting reader when it is closed", async () => {
    const { world, timers } = parts();
    const latest = new LatestMailbox<{ readonly kind: "news" }>();
    timers.after(10, () => latest.close());
    const reading = (async () => {
      for await (const { kind } of latest) throw new Error(`nobody has put ${kind}`);
    })();

    await world.run(reading);

    expect(world.nowMs).toBe(10);
  });
});

describe("a silence detector", () => {
  test("reports once after the silence has lasted long enough since the last sign of life", async () => {
    const { world, clock, timers } = parts();
    const told: number[] = [];
    const idleTimeout = new IdleTimeout({ clock, timers }, 100, () => told.push(world.nowMs));
    timers.after(90, () => idleTimeout.reset());

    await world.runUntilIdle();

    expect(told).toEqual([190]);
  });

  test("fires despite rounding errors in fractional times", async () => {
    const { world, clock, timers } = parts();
    const told: number[] = [];
    const idleTimeout = new IdleTimeout({ clock, timers }, 100, () => told.push(world.nowMs));
    timers.after(38.135620575063015, () => idleTimeout.reset());

    await world.runFor(200);

    expect(told).toHaveLength(1);
  });

  test("does not count the time while the listener is busy", async () => {
    const { world, clock, timers } = parts();
    const told: number[] = [];
    const idleTimeout = new IdleTimeout({ clock, timers }, 100, () => told.push(world.nowMs));
    timers.after(50, () => idleTimeout.pause());
    timers.after(1_000, () => idleTimeout.reset());

    await world.runUntilIdle();

    expect(told).toEqual([1_100]);
  });
});

describe("a deadline", () => {
  test("ends a call that takes too long, and one whose caller has aborted", async () => {
    const { world, timers } = parts();
    const caller = new AbortController();
    const endless = async (signal: AbortSignal): Promise<void> => await timers.sleep(1e9, signal);
    timers.after(150, () => caller.abort(new Error("given up")));

    await expect(world.run(withTimeout(timers, 100, endless))).rejects.toThrow("no answer within 100 ms");
    await expect(world.run(withTimeout(timers, 100, endless, caller.signal))).rejects.toThrow("given up");

    expect(world.nowMs).toBe(150);
  });

  test("passes on an abort that came before the call, and leaves no listener on the caller's signal", async () => {
    const { timers } = parts();
    const signal = AbortSignal.abort("given up");

    const limit = await withTimeout(timers, 100, async (given) => await Promise.resolve(given), signal);

    expect(limit.reason).toBe("given up");
    expect(getEventListeners(signal, "abort")).toEqual([]);
  });
});

test("work is not waited for when its signal has aborted before", async () => {
  await expect(unlessAborted(Promise.withResolvers().promise, AbortSignal.abort("given up"))).rejects.toBe("given up");
});
