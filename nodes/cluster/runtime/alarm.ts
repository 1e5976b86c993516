import type { Clock } from "../../ports/clock.ts";
import type { Timer, Timers } from "../../ports/timers.ts";

/** A resettable one-shot timer, with which a driver wakes its state machine at the time that it requested. */
export class Alarm {
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #notify: () => void;
  #timer: Timer | undefined;

  constructor(deps: { readonly clock: Clock; readonly timers: Timers }, notify: () => void) {
    this.#clock = deps.clock;
    this.#timers = deps.timers;
    this.#notify = notify;
  }

  /** Sets the alarm to the monotonic time `atMs`, replacing an earlier setting. */
  setTo(atMs: number): void {
    this.#timer?.cancel();
    this.#timer = this.#timers.after(atMs - this.#clock.monotonicMs(), this.#notify);
  }

  cancel(): void {
    this.#timer?.cancel();
  }
}
