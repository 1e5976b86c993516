import { Notifier } from "./notifier.ts";

/**
 * A single-reader mailbox that keeps only the newest value of each kind, for messages that supersede earlier ones, such
 * as acknowledgements. Memory is bounded however slow the reader is. Kinds are delivered in the order in which they
 * became unread.
 */
export class Latest<Value extends { readonly kind: string }> implements AsyncIterable<Value> {
  readonly #notifier = new Notifier();
  readonly #closing = new AbortController();
  readonly #unread = new Map<string, Value>();

  put(value: Value): void {
    this.#unread.set(value.kind, value);
    this.#notifier.notify();
  }

  /** Ends the iteration, and drops unread values. */
  close(): void {
    this.#closing.abort(new Error("the mailbox is closed"));
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Value, void, void> {
    const { signal } = this.#closing;
    while (!signal.aborted) {
      const [next] = this.#unread.values();
      if (next === undefined) {
        await this.#notifier.next(signal);
        continue;
      }
      this.#unread.delete(next.kind);
      yield next;
    }
  }
}
