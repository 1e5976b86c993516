import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";

import { writeMessages } from "../../../nodes/rpc/call/messages.ts";

test("a source that fails to close after an abort fails only the sending, without an unhandled rejection", async () => {
  const stop = new AbortController();
  const next = Promise.withResolvers<IteratorResult<string>>();
  const source: AsyncIterable<string> = {
    [Symbol.asyncIterator]: () => ({
      next: async () => await next.promise,
      return: async () => await Promise.reject(new Error("it cannot be closed")),
    }),
  };

  const sending = writeMessages(source, { write: () => true }, stop.signal);
  stop.abort();
  // An unhandled rejection would end the process in this time.
  await setImmediate();
  next.resolve({ done: true, value: undefined });

  await expect(sending).rejects.toThrow("it cannot be closed");
});
