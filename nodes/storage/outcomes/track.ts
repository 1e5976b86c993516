import type { Call, Outcomes, SelfTest } from "../../protocol/outcomes.ts";

/** Records `work` as an attempt, and returns it. Its caller therefore waits no longer than before. */
export type Track = <Result>(call: Call, work: Promise<Result>) => Promise<Result>;

/** With `selfTest`, the attempts are the steps of that test. */
export function trackIn(outcomes: Pick<Outcomes, "begin" | "end">, selfTest?: SelfTest): Track {
  return (call, work) => {
    const attempt = outcomes.begin(call, selfTest);
    work.then(
      () => outcomes.end(attempt, true),
      () => outcomes.end(attempt, false),
    );
    return work;
  };
}

/** Records the wait for each item as an attempt. The time that the reader takes between two items is in none. */
export function trackEach<Item>(track: Track, call: Call, items: AsyncIterable<Item>): AsyncIterable<Item> {
  return {
    [Symbol.asyncIterator]: () => {
      const iterator = items[Symbol.asyncIterator]();
      return {
        next: () => track(call, iterator.next()),
        return: () => iterator.return?.() ?? Promise.resolve({ done: true, value: undefined }),
      };
    },
  };
}
