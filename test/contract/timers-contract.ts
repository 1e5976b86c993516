import { getEventListeners } from "node:events";
import { describe, expect, test } from "vitest";
import type { Clock } from "../../nodes/ports/clock.ts";
import type { Timers } from "../../nodes/ports/timers.ts";

export type TimersUnderTest = {
  readonly timers: Timers;
  /** Shows the same time as the timers. */
  readonly clock: Clock;
  /** Lets time pass until `promise` settles. */
  readonly run: <T>(promise: Promise<T>) => Promise<T>;
};

export function timersContract(name: string, make: () => TimersUnderTest): void {
  describe(name, () => {
    test("run the earliest due callback first, whichever was set first", async () => {
      const { timers, clock, run } = make();
      const ran: string[] = [];

      // Tried again if the process was held up for so long between the two that the first is due first.
      for (let tries = 0, apartMs = 4; apartMs >= 4 && tries < 100; tries += 1) {
        ran.length = 0;
        const beganMs = clock.monotonicMs();
        timers.after(6, () => ran.push("late"));
        timers.after(2, () => ran.push("early"));
        apartMs = clock.monotonicMs() - beganMs;
        await run(timers.sleep(8));
      }

      expect(ran).toEqual(["early", "late"]);
    });

    test("run callbacks that are due at the same time in the order they were set", async () => {
      const { timers, run } = make();
      const ran: number[] = [];

      for (let index = 0; index < 50; index += 1) timers.after(3, () => ran.push(index));
      await run(timers.sleep(5));

      expect(ran).toEqual(Array.from({ length: 50 }, (_, index) => index));
    });

    test("never run a callback before the call that set it has returned, and treat a negative delay as 0", async () => {
      const { timers, run } = make();
      const ran: string[] = [];

      for (const delayMs of [0, -5, -1]) timers.after(delayMs, () => ran.push(`after ${delayMs}`));
      ran.push("returned");
      await run(timers.sleep(1));

      expect(ran).toEqual(["returned", "after 0", "after -5", "after -1"]);
    });

    test("never run a callback early, not even by a fraction of a millisecond", async () => {
      const { timers, clock, run } = make();
      const delaysMs = [0.25, 0.5, 0.9, 1, 1.1, 1.75, 2.5, 3.3, 7.01];

      const waits = delaysMs.map(async (delayMs) => {
        const startedMs = clock.monotonicMs();
        await timers.sleep(delayMs);
        return clock.monotonicMs() - startedMs - delayMs;
      });

      for (const overMs of await run(Promise.all(waits))) expect(overMs).toBeGreaterThanOrEqual(0);
    });

    test("never run a cancelled callback, even if it is cancelled at the moment it is due", async () => {
      const { timers, run } = make();
      const ran: string[] = [];

      const first = timers.after(2, () => {
        ran.push("first");
        second.cancel();
      });
      const second = timers.after(2, () => ran.push("second"));
      const third = timers.after(1, () => ran.push("third"));
      third.cancel();
      third.cancel();
      await run(timers.sleep(4));
      first.cancel();

      expect(ran).toEqual(["first"]);
    });

    test("let the promises that one callback resolves settle before the next callback", async () => {
      const { timers, run } = make();
      const ran: string[] = [];

      timers.after(1, () => {
        ran.push("first");
        follow(ran).catch(() => ran.push("fails"));
      });
      timers.after(1, () => ran.push("second"));
      await run(timers.sleep(3));

      expect(ran).toEqual(["first", "follows", "second"]);
    });

    test("accept a delay of a century", async () => {
      const { timers, run } = make();
      const ran: string[] = [];

      const century = timers.after(100 * 365 * 24 * 3_600_000, () => ran.push("a century"));
      await run(timers.sleep(5));
      century.cancel();

      expect(ran).toEqual([]);
    });

    test("end a sleep at once, with the signal's reason, when the signal aborts", async () => {
      const { timers, clock, run } = make();
      const controller = new AbortController();
      const reason = new Error("enough");

      timers.after(1, () => controller.abort(reason));
      const startedMs = clock.monotonicMs();
      const sleep = run(timers.sleep(60_000, controller.signal));

      await expect(sleep).rejects.toBe(reason);
      expect(clock.monotonicMs() - startedMs).toBeLessThan(30_000);
    });

    test("refuse to sleep when the signal is already aborted", async () => {
      const { timers, run } = make();
      const reason = new Error("enough");

      await expect(run(timers.sleep(0, AbortSignal.abort(reason)))).rejects.toBe(reason);
    });

    test("complete a sleep when the signal aborts only later, and leave no listener on it", async () => {
      const { timers, run } = make();
      const controller = new AbortController();

      const sleeping = timers.sleep(1, controller.signal);
      await run(sleeping);
      const listeners = getEventListeners(controller.signal, "abort");
      controller.abort();

      expect(listeners).toEqual([]);
      await expect(sleeping).resolves.toBeUndefined();
    });
  });
}

async function follow(ran: string[]): Promise<void> {
  for (let step = 0; step < 10; step += 1) await Promise.resolve();
  ran.push("follows");
}
