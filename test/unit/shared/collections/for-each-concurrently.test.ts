import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { forEachConcurrently } from "../../../../shared/collections/for-each-concurrently.ts";

test("A slow task holds up no other, and items are read only when there is room for them", async () => {
  const tasks = Array.from({ length: 100 }, () => Promise.withResolvers<undefined>());
  const unread = tasks.values();
  const all = forEachConcurrently(unread, 2, async ({ promise }) => await promise);

  for (const task of tasks.slice(1, 10)) task.resolve(undefined);
  await setImmediate();

  expect(unread.toArray()).toHaveLength(89);
  for (const task of tasks) task.resolve(undefined);
  await all;
});

test("After a failure no task begins, and the first failure is thrown once the running tasks have ended", async () => {
  const tasks = Array.from({ length: 9 }, () => Promise.withResolvers<undefined>());
  const seen: unknown[] = [];
  const all = forEachConcurrently(tasks.entries(), 3, async ([index, { promise }]) => {
    seen.push(index);
    await promise;
  }).catch((cause: unknown) => seen.push(cause));
  await setImmediate();

  tasks[1]?.reject(new Error("first"));
  tasks[2]?.resolve(undefined);
  await setImmediate();
  expect(seen).toEqual([0, 1, 2]);

  tasks[0]?.reject(new Error("second"));
  await all;
  expect(seen).toEqual([0, 1, 2, new Error("first")]);
});
