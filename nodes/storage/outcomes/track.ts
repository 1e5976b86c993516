import type { OperationOutcomes, SelfTest, StorageCall } from "../../protocol/outcomes.ts";

/** Records the outcome of `work` for health checks. Returns the same promise, so tracking adds no latency. */
export type Track = <Result>(call: StorageCall, work: Promise<Result>) => Promise<Result>;

/** Returns a `Track` that records in `outcomes`. With `selfTest`, the calls count as steps of that health test. */
export function trackIn(outcomes: Pick<OperationOutcomes, "begin" | "end">, selfTest?: SelfTest): Track {
  return (call, work) => {
    const attempt = outcomes.begin(call, selfTest);
    work.then(
      () => outcomes.end(attempt, true),
      () => outcomes.end(attempt, false),
    );
    return work;
  };
}

/** Tracks each `next()` of the iterator as an attempt, which excludes the time that the consumer spends between items. */
export function trackEach<Item>(
  track: Track,
  call: StorageCall,
  items: AsyncIterable<Item>,
  { stepsMax = Number.POSITIVE_INFINITY } = {},
): AsyncIterable<Item> {
  return {
    [Symbol.asyncIterator]: () => {
      const iterator = items[Symbol.asyncIterator]();
      let steps = 0;
      return {
        next: () => {
          steps += 1;
          return steps <= stepsMax ? track(call, iterator.next()) : iterator.next();
        },
        return: () => iterator.return?.() ?? Promise.resolve({ done: true, value: undefined }),
      };
    },
  };
}
