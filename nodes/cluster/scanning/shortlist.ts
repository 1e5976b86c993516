type Entry<Item> = { readonly item: Item; readonly order: number };

/** A bounded priority list. It keeps the items of lowest `order`, and remembers the lowest `order` that it dropped. */
export class Shortlist<Item> {
  readonly #limit: number;
  readonly #entries = new Map<string, Entry<Item>>();
  #minDroppedOrder = Number.POSITIVE_INFINITY;

  constructor(limit: number) {
    this.#limit = limit;
  }

  get size(): number {
    return this.#entries.size;
  }

  get(key: string): Item | undefined {
    return this.#entries.get(key)?.item;
  }

  set(key: string, item: Item, order: number): void {
    this.#entries.set(key, { item, order });
    if (this.#entries.size <= 2 * this.#limit) return;
    for (const [last, entry] of [...this.#entries].toSorted(([, a], [, b]) => a.order - b.order).slice(this.#limit)) {
      this.#minDroppedOrder = Math.min(this.#minDroppedOrder, entry.order);
      this.#entries.delete(last);
    }
  }

  delete(key: string): void {
    this.#entries.delete(key);
  }

  first(isWanted: (item: Item) => boolean = () => true): Entry<Item> | undefined {
    let first: Entry<Item> | undefined;
    for (const entry of this.#entries.values()) {
      if ((first === undefined || entry.order < first.order) && isWanted(entry.item)) first = entry;
    }
    return first;
  }

  upTo(order: number): readonly Item[] {
    return [...this.#entries.values()].filter((entry) => entry.order <= order).map(({ item }) => item);
  }

  hasDropped(before = Number.POSITIVE_INFINITY): boolean {
    return this.#minDroppedOrder < before;
  }

  /** Resets `hasDropped`. Call it before re-adding all items. */
  forgetDropped(): void {
    this.#minDroppedOrder = Number.POSITIVE_INFINITY;
  }
}
