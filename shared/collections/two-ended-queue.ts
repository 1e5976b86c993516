/** Alternates between LIFO and FIFO, so that a new item skips a long backlog and no item starves. */
export class TwoEndedQueue<Item> {
  readonly #items: Item[] = [];
  #lastTakeWasLifo = false;

  get size(): number {
    return this.#items.length;
  }

  add(item: Item): void {
    this.#items.push(item);
  }

  take(): Item | undefined {
    if (this.#items.length <= 1) return this.#items.pop();
    this.#lastTakeWasLifo = !this.#lastTakeWasLifo;
    return this.#lastTakeWasLifo ? this.#items.pop() : this.#items.shift();
  }

  /** Returns whether the item was there. */
  delete(item: Item): boolean {
    const index = this.#items.indexOf(item);
    if (index >= 0) this.#items.splice(index, 1);
    return index >= 0;
  }
}
