import type { Clock } from "../../ports/clock.ts";
import type { Timer, Timers } from "../../ports/timers.ts";

/** Calls `onIdle` once, after `limitMs` without a `reset`. Paused time does not count. A reset costs no new timer. */
export class IdleTimeout {
  readonly #deps: { readonly clock: Clock; readonly timers: Timers };
  readonly #limitMs: number;
  readonly #onIdle: () => void;
  #lastActiveMs: number;
  #isPaused = false;
  #timer: Timer;

  constructor(deps: { readonly clock: Clock; readonly timers: Timers }, limitMs: number, onIdle: () => void) {
    this.#deps = deps;
    this.#limitMs = limitMs;
    this.#onIdle = onIdle;
    this.#lastActiveMs = deps.clock.monotonicMs();
    this.#timer = deps.timers.after(limitMs, () => this.#check());
  }

  /** Records activity, and ends a pause. */
  reset(): void {
    this.#lastActiveMs = this.#deps.clock.monotonicMs();
    this.#isPaused = false;
  }

  pause(): void {
    this.#isPaused = true;
  }

  cancel(): void {
    this.#timer.cancel();
  }

  #check(): void {
    const idleMs = this.#isPaused ? 0 : this.#deps.clock.monotonicMs() - this.#lastActiveMs;
    const leftMs = this.#limitMs - idleMs;
    // Round up: a sub-millisecond delay may not advance the clock, and the timer would spin.
    if (leftMs <= 0) this.#onIdle();
    else this.#timer = this.#deps.timers.after(Math.ceil(leftMs), () => this.#check());
  }
}
