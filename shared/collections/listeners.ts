/** The listeners of one event. They are called synchronously, in the order in which they were added. */
export class Listeners<Args extends readonly unknown[] = []> {
  readonly #listeners = new Set<(...args: Args) => void>();

  /** Returns a function that removes the listener. It is bound, so that the owner can publish it as `onChange`. */
  readonly add = (listener: (...args: Args) => void): (() => void) => {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  };

  get isEmpty(): boolean {
    return this.#listeners.size === 0;
  }

  notify(...args: Args): void {
    for (const listener of this.#listeners) listener(...args);
  }
}
