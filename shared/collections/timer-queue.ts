/**
 * A priority queue of timers. It defines the order in which timers fire, both for the system's timers and for the
 * simulated ones.
 *
 * It is a heap in which every entry knows its index, so that a cancelled entry leaves at once. Most timeouts are
 * cancelled, and a heap that kept them until they were due would grow by them. The alternative, a sorted array, moves
 * half of its entries for each timer that is set before others: a hundred thousand in a simulation of three hundred
 * nodes.
 */
import { invariant } from "../invariant.ts";

export type TimerEntry<Item> = {
  readonly dueMs: number;
  /** Number of entries that were added before; of two due at the same time, the one added first comes first. */
  readonly order: number;
  readonly item: Item;
  /** Index in the heap. Only `TimerQueue` changes it. */
  place: number;
};

export class TimerQueue<Item> {
  readonly #heap: TimerEntry<Item>[] = [];
  #added = 0;

  get size(): number {
    return this.#heap.length;
  }

  /** The entry that is due first. It stays until it is removed. */
  get first(): TimerEntry<Item> | undefined {
    return this.#heap[0];
  }

  add(dueMs: number, item: Item): TimerEntry<Item> {
    invariant(Number.isFinite(dueMs), "an entry is due at a moment");
    const entry = { dueMs, order: this.#added, item, place: this.#heap.length };
    this.#added += 1;
    this.#heap.push(entry);
    this.#siftUp(entry);
    return entry;
  }

  /** Removes the entry and returns whether it was still there. */
  remove(entry: TimerEntry<Item>): boolean {
    if (this.#heap[entry.place] !== entry) return false;
    const last = this.#heap.pop();
    if (last === undefined || last === entry) return true;
    this.#put(last, entry.place);
    this.#siftUp(last);
    this.#siftDown(last);
    return true;
  }

  #siftUp(entry: TimerEntry<Item>): void {
    while (entry.place > 0) {
      const parent = this.#heap[(entry.place - 1) >>> 1];
      if (parent === undefined || !isBefore(entry, parent)) return;
      const { place } = parent;
      this.#put(parent, entry.place);
      this.#put(entry, place);
    }
  }

  #siftDown(entry: TimerEntry<Item>): void {
    for (;;) {
      const left = this.#heap[2 * entry.place + 1];
      const right = this.#heap[2 * entry.place + 2];
      const child = left !== undefined && right !== undefined && isBefore(right, left) ? right : left;
      if (child === undefined || !isBefore(child, entry)) return;
      const { place } = child;
      this.#put(child, entry.place);
      this.#put(entry, place);
    }
  }

  #put(entry: TimerEntry<Item>, place: number): void {
    this.#heap[place] = entry;
    entry.place = place;
  }
}

function isBefore<Item>(left: TimerEntry<Item>, right: TimerEntry<Item>): boolean {
  if (left.dueMs !== right.dueMs) return left.dueMs < right.dueMs;
  return left.order < right.order;
}
