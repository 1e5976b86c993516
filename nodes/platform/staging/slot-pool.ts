/**
 * A pool of slots: shared buffers of 1 MiB that the main thread fills and a worker thread writes, with no copy between
 * the threads. The pool is bounded: an upload that finds no free slot waits, which applies backpressure to its client.
 * Slots are freed only together with the threads, because each thread references those it has seen.
 *
 * A slow client could hold a partly filled slot indefinitely. So writers register here, and the pool flushes the slot
 * of one that has been idle for a few milliseconds.
 */
import { invariant } from "../../../shared/invariant.ts";
import { UPLOAD_SLOT_BYTES, UPLOAD_SLOTS_MAX } from "../../../shared/limits.ts";

export type Slot = { readonly name: number; readonly memory: SharedArrayBuffer; readonly bytes: Uint8Array };

/** A writer that holds a partly filled slot. */
export type Filler = {
  /** Returns the total bytes added so far, to detect progress. */
  readonly filledBytes: () => number;
  readonly send: () => void;
};

const IDLE_CHECK_MS = 5;

export class SlotPool {
  readonly #spare: Slot[] = [];
  readonly #waiting: ((slot: Slot) => void)[] = [];
  /** Each registered writer, with its byte count at the last idle check. */
  readonly #filling = new Map<Filler, number>();
  #made = 0;
  #inUse = 0;
  #timer: NodeJS.Timeout | undefined;

  get inUse(): number {
    return this.#inUse;
  }

  /** Resolves with a free slot. Waiting callers are served in FIFO order. */
  async take(): Promise<Slot> {
    const spare = this.#spare.pop();
    if (spare !== undefined) {
      this.#inUse += 1;
      return spare;
    }
    if (this.#inUse < UPLOAD_SLOTS_MAX) {
      this.#inUse += 1;
      return this.#make();
    }
    const { promise, resolve } = Promise.withResolvers<Slot>();
    this.#waiting.push(resolve);
    return await promise;
  }

  give(slot: Slot): void {
    invariant(this.#inUse > 0, "a slot is given back once");
    const next = this.#waiting.shift();
    if (next !== undefined) return next(slot);
    this.#inUse -= 1;
    this.#spare.push(slot);
  }

  /** Drops the free slots. Their memory is freed only once the worker threads have stopped too. */
  dropSpares(): void {
    this.#spare.length = 0;
  }

  /** Registers a writer, whose slot is flushed when it goes idle. */
  watch(filler: Filler): void {
    this.#filling.set(filler, filler.filledBytes());
    this.#timer ??= setInterval(() => this.#sendIdle(), IDLE_CHECK_MS).unref();
  }

  unwatch(filler: Filler): void {
    this.#filling.delete(filler);
    if (this.#filling.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  #sendIdle(): void {
    for (const [filler, before] of this.#filling) {
      const filled = filler.filledBytes();
      if (filled === before) filler.send();
      else this.#filling.set(filler, filled);
    }
  }

  #make(): Slot {
    const memory = new SharedArrayBuffer(UPLOAD_SLOT_BYTES);
    this.#made += 1;
    return { name: this.#made, memory, bytes: new Uint8Array(memory) };
  }
}
