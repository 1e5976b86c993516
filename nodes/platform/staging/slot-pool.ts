/**
 * A pool of slots: shared buffers of 1 MiB that the main thread fills and a worker thread writes, with no copy between
 * the threads. The pool is bounded: an upload that finds no free slot waits, which applies backpressure to its client.
 * Slots are freed only when the threads stop, because each thread keeps a reference to every slot it has used.
 *
 * A slow client could hold a partly filled slot indefinitely. So writers register here, and the pool flushes the slot
 * of one that has been idle for a few milliseconds.
 */
import { invariant } from "../../../shared/invariant.ts";
import { UPLOAD_SLOT_BYTES, UPLOAD_SLOTS_MAX } from "../../../shared/limits.ts";

export type Slot = { readonly id: number; readonly memory: SharedArrayBuffer; readonly bytes: Uint8Array };

/** A writer that holds a partly filled slot. */
export type SlotWriter = {
  /** Returns the total bytes added so far, to detect progress. */
  readonly filledBytes: () => number;
  readonly flush: () => void;
};

const IDLE_CHECK_MS = 5;

export class SlotPool {
  readonly #free: Slot[] = [];
  readonly #waiting: ((slot: Slot) => void)[] = [];
  /** Each registered writer, with its byte count at the last idle check. */
  readonly #writers = new Map<SlotWriter, number>();
  #lastId = 0;
  #inUse = 0;
  #timer: NodeJS.Timeout | undefined;

  get inUse(): number {
    return this.#inUse;
  }

  /** Resolves with a free slot. Waiting callers are served in FIFO order. */
  async take(): Promise<Slot> {
    const spare = this.#free.pop();
    if (spare !== undefined) {
      this.#inUse += 1;
      return spare;
    }
    if (this.#inUse < UPLOAD_SLOTS_MAX) {
      this.#inUse += 1;
      return this.#allocate();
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
    this.#free.push(slot);
  }

  /** Drops the free slots. Their memory is freed only once the worker threads have stopped too. */
  dropSpares(): void {
    this.#free.length = 0;
  }

  /** Registers a writer, whose slot is flushed when it goes idle. */
  watch(writer: SlotWriter): void {
    this.#writers.set(writer, writer.filledBytes());
    this.#timer ??= setInterval(() => this.#flushIdle(), IDLE_CHECK_MS).unref();
  }

  unwatch(writer: SlotWriter): void {
    this.#writers.delete(writer);
    if (this.#writers.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  #flushIdle(): void {
    for (const [writer, previousBytes] of this.#writers) {
      const filled = writer.filledBytes();
      if (filled === previousBytes) writer.flush();
      else this.#writers.set(writer, filled);
    }
  }

  #allocate(): Slot {
    const memory = new SharedArrayBuffer(UPLOAD_SLOT_BYTES);
    this.#lastId += 1;
    return { id: this.#lastId, memory, bytes: new Uint8Array(memory) };
  }
}
