/**
 * Shared memory that the node's own thread fills and a writing thread empties, a mebibyte at a time. So no byte is
 * copied between them, and a message costs next to nothing for what it moves. The number of slots is limited: an upload
 * that finds none waits, and so does its client. Slots are reused, and freed only together with the threads: each that
 * has seen one holds on to it.
 *
 * A slow client could hold a partly filled slot for as long as it likes. So whoever fills one registers here, and is
 * told to send it on when nothing was added for a moment.
 */
import { invariant } from "../../../shared/invariant.ts";
import { UPLOAD_SLOT_BYTES, UPLOAD_SLOTS_MAX } from "../../../shared/limits.ts";

export type Slot = { readonly name: number; readonly memory: SharedArrayBuffer; readonly bytes: Uint8Array };

/** Holder of a slot that is partly filled. */
export type Filler = {
  /** Returns a number that rises with each byte. */
  readonly filledBytes: () => number;
  readonly send: () => void;
};

const IDLE_CHECK_MS = 5;

export class SlotPool {
  readonly #spare: Slot[] = [];
  readonly #waiting: ((slot: Slot) => void)[] = [];
  /** Fillers, with what each had filled at the last check. */
  readonly #filling = new Map<Filler, number>();
  #made = 0;
  #inUse = 0;
  #timer: NodeJS.Timeout | undefined;

  get inUse(): number {
    return this.#inUse;
  }

  /** Resolves with a free slot. Callers that have to wait get theirs in turn. */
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

  /** Forgets the slots that are not in use. The threads that have seen them must end too. */
  dropSpares(): void {
    this.#spare.length = 0;
  }

  /** From now on `filler` is told to send what it has when it adds nothing for a moment. */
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
