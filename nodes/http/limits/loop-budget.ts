/**
 * Keeps event loop iterations short. Node reads all ready connections before it runs a timer, so 8,000 requests of 5 ms
 * each would stall health probes, timeouts and other requests until the event loop watchdog fires.
 */
import { setImmediate as nextTurn } from "node:timers/promises";

import type { Clock } from "../../ports/clock.ts";

/** After this long, an event-loop iteration defers the parsing of further bodies to the next. */
export const ITERATION_MS_MAX = 50;
/** Maximum tiny (few-byte) HTTP body chunks per iteration, across all clients. Line-by-line senders stay below it. */
export const ITERATION_CHUNKS_MAX = 65_536;

type Iteration = { readonly beganMs: number; tinyChunks: number };

export class LoopBudget {
  readonly #clock: Pick<Clock, "monotonicMs">;
  #iteration: Iteration | undefined;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** Resolves in the first iteration that has time left, usually the current one. Waiters resume in FIFO order. */
  async enter(): Promise<void> {
    while (this.#clock.monotonicMs() - this.#current().beganMs > ITERATION_MS_MAX) await nextTurn();
  }

  /** Counts tiny chunks (`coalescing-request.ts`); false if over the limit. Unlike a body, they cannot be deferred. */
  admitTinyChunks(count: number): boolean {
    const iteration = this.#current();
    iteration.tinyChunks += count;
    return iteration.tinyChunks <= ITERATION_CHUNKS_MAX;
  }

  #current(): Iteration {
    if (this.#iteration !== undefined) return this.#iteration;
    this.#iteration = { beganMs: this.#clock.monotonicMs(), tinyChunks: 0 };
    setImmediate(() => (this.#iteration = undefined));
    return this.#iteration;
  }
}
