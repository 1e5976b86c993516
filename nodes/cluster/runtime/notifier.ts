import type { Timers } from "../../ports/timers.ts";

/** Wakes one waiting caller. With no waiter, notifications coalesce and the next wait returns immediately. */
export class Notifier {
  #isNotified = false;
  #wake: (() => void) | undefined;

  notify(): void {
    this.#isNotified = true;
    this.#wake?.();
  }

  /** Resolves at a notification, or when `signal` aborts, and never rejects. */
  async next(signal: AbortSignal): Promise<void> {
    if (!this.#isNotified && !signal.aborted) await this.#wait(signal);
    this.#isNotified = false;
  }

  /** Like `next`, but resolves after `delayMs`, rounded up, at the latest. */
  async nextWithin(timers: Timers, delayMs: number, signal: AbortSignal): Promise<void> {
    if (!this.#isNotified && !signal.aborted) {
      const timer = timers.after(Math.ceil(delayMs), () => this.#wake?.());
      await this.#wait(signal);
      timer.cancel();
    }
    this.#isNotified = false;
  }

  async #wait(signal: AbortSignal): Promise<void> {
    await new Promise<void>((resolve) => {
      const wake = (): void => {
        signal.removeEventListener("abort", wake);
        this.#wake = undefined;
        resolve();
      };
      this.#wake = wake;
      signal.addEventListener("abort", wake);
    });
  }
}
