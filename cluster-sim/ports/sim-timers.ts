import type { Timer, Timers } from "../../nodes/ports/timers.ts";
import { sleepWithTimer } from "../../shared/sleep.ts";
import type { World } from "../world.ts";

/** Timers of one process, in the time of the world. */
export class SimTimers implements Timers {
  readonly #world: World;
  #pending = 0;
  #fired = 0;
  #isStopped = false;
  /** Callbacks that have become due while the process is suspended; `undefined` while it runs. */
  #late: (() => void)[] | undefined;

  constructor(world: World) {
    this.#world = world;
  }

  /** Timers that have neither fired nor been cancelled. */
  get pending(): number {
    return this.#pending;
  }

  get fired(): number {
    return this.#fired;
  }

  readonly after = (delayMs: number, callback: () => void): Timer => {
    let isOver = false;
    const end = (): void => {
      if (!isOver) this.#pending -= 1;
      isOver = true;
    };
    const run = (): void => {
      if (this.#late !== undefined) return void this.#late.push(run);
      if (this.#isStopped || isOver) return;
      end();
      this.#fired += 1;
      callback();
    };
    this.#pending += 1;
    const timer = this.#world.after(delayMs, run);
    return {
      cancel: () => {
        end();
        timer.cancel();
      },
    };
  };

  readonly sleep = async (delayMs: number, signal?: AbortSignal): Promise<void> => {
    await sleepWithTimer(this.after, delayMs, signal);
  };

  /** Computing takes no simulated time. */
  readonly yieldIfDue = (): undefined => undefined;

  /** Suspends the process, while time goes on. */
  hold(): void {
    this.#late ??= [];
  }

  /** Lets the process go on. Everything that has become due meanwhile runs at once, in order. */
  release(): void {
    const late = this.#late ?? [];
    this.#late = undefined;
    for (const run of late) run();
  }

  /** Ends the process: none of its timers fires any more. */
  stop(): void {
    this.#isStopped = true;
  }
}
