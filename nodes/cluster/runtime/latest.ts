import { Notifier } from "./notifier.ts";

/**
 * A single-reader mailbox that keeps only the newest value of each kind, such as the last acknowledgement, so memory is
 * bounded however slow the reader is. Kinds are delivered in the order in which they became unread.
 */
export class LatestMailbox<Value extends { readonly kind: string }> implements AsyncIterable<Value> {
  readonly #notifier = new Notifier();
  readonly #closing = new AbortController();
  readonly #unread = new Map<string, Value>();

  put(value: Value): void {
    this.#unread.set(value.kind, value);
    this.#notifier.notify();
  }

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
