import { expect, test } from "vitest";
import { Listeners } from "../../../../shared/collections/listeners.ts";

test("listeners are called in order until they are removed, also by an earlier listener", () => {
  const listeners = new Listeners<[value: number]>();
  const { add } = listeners;
  const calls: string[] = [];
  const removeFirst = add((value) => {
    calls.push(`first ${value}`);
    if (value === 2) removeSecond();
  });
  const removeSecond = add((value) => calls.push(`second ${value}`));

  for (const value of [1, 2]) listeners.notify(value);
  const wasEmpty = listeners.isEmpty;
  removeFirst();
  listeners.notify(3);

  expect(calls).toEqual(["first 1", "second 1", "first 2"]);
  expect([wasEmpty, listeners.isEmpty]).toEqual([false, true]);
});
