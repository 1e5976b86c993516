/**
 * Returns the results of `map`, one by one. Not a generator: a generator that is waiting for its source can't be
 * closed, while this iterator closes the source at once.
 */
export function mapAsync<Item, Result>(items: AsyncIterable<Item>, map: (item: Item) => Result): AsyncIterable<Result> {
  return {
    [Symbol.asyncIterator]: () => {
      const iterator = items[Symbol.asyncIterator]();
      return {
        next: async () => {
          const next = await iterator.next();
          if (next.done === true) return { done: true, value: undefined };
          try {
            return { done: false, value: map(next.value) };
          } catch (cause) {
            // A loop does not close an iterator that throws.
            await iterator.return?.();
            throw cause;
          }
        },
        return: async () => {
          await iterator.return?.();
          return { done: true, value: undefined };
        },
      };
    },
  };
}
