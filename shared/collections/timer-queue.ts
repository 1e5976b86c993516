/**
 * A priority queue of timers. It defines the order in which timers fire, both for the system's timers and for the
 * simulated ones.
 *
 * It is a heap in which every entry knows its index, so that a cancelled entry is removed at once. Most timeouts are
 * cancelled, and a heap that kept them until they were due would fill up with them. The alternative, a sorted array,
 * moves half of its entries for each timer that is set before others: a hundred thousand in a simulation of three
 * hundred nodes.
 */
import { invariant } from "../invariant.ts";

export type TimerEntry<Item> = {
  readonly dueMs: number;
  /** Insertion order, which breaks ties between entries that are due at the same time. */
  readonly order: number;
  readonly item: Item;
  /** Index in the heap. Only `TimerQueue` changes it. */
  heapIndex: number;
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
    const entry = { dueMs, order: this.#added, item, heapIndex: this.#heap.length };
    this.#added += 1;
    this.#heap.push(entry);
    this.#siftUp(entry);
    return entry;
  }

  /** Removes the entry and returns whether it was still there. */
  remove(entry: TimerEntry<Item>): boolean {
    if (this.#heap[entry.heapIndex] !== entry) return false;
    const last = this.#heap.pop();
    if (last === undefined || last === entry) return true;
    this.#put(last, entry.heapIndex);
    this.#siftUp(last);
    this.#siftDown(last);
    return true;
  }

  #siftUp(entry: TimerEntry<Item>): void {
    while (entry.heapIndex > 0) {
      const parent = this.#heap[(entry.heapIndex - 1) >>> 1];
      if (parent === undefined || !isBefore(entry, parent)) return;
      const { heapIndex } = parent;
      this.#put(parent, entry.heapIndex);
      this.#put(entry, heapIndex);
    }
  }

  #siftDown(entry: TimerEntry<Item>): void {
    for (;;) {
      const left = this.#heap[2 * entry.heapIndex + 1];
      const right = this.#heap[2 * entry.heapIndex + 2];
      const child = left !== undefined && right !== undefined && isBefore(right, left) ? right : left;
      if (child === undefined || !isBefore(child, entry)) return;
      const { heapIndex } = child;
      this.#put(child, entry.heapIndex);
      this.#put(entry, heapIndex);
    }
  }

  #put(entry: TimerEntry<Item>, heapIndex: number): void {
    this.#heap[heapIndex] = entry;
    entry.heapIndex = heapIndex;
  }
}

function isBefore<Item>(left: TimerEntry<Item>, right: TimerEntry<Item>): boolean {
  if (left.dueMs !== right.dueMs) return left.dueMs < right.dueMs;
  return left.order < right.order;
}
