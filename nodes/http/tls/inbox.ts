/**
 * Spreads the TLS threads' events over iterations of the main thread's event loop. Node delivers all waiting messages
 * at once, and a thousand requests in one iteration would delay new connections, health checks and gossip.
 */
const ITERATION_MS_MAX = 2;

export class Inbox {
  readonly #tasks: (() => void)[] = [];
  /** When the time of the current iteration ends; `undefined` until it runs a task. */
  #deadlineMs: number | undefined;

  /** Runs `task` after those that were added earlier, and at once if this iteration has time left. */
  add(task: () => void): void {
    this.#tasks.push(task);
    this.#runTasks();
  }

  #runTasks(): void {
    if (this.#deadlineMs === undefined) {
      this.#deadlineMs = performance.now() + ITERATION_MS_MAX;
      setImmediate(() => {
        this.#deadlineMs = undefined;
        if (this.#tasks.length > 0) this.#runTasks();
      });
    }
    while (this.#tasks.length > 0 && performance.now() < this.#deadlineMs) this.#tasks.shift()?.();
  }
}
