import { expect, test } from "vitest";

import { Mutex } from "../../../../shared/collections/mutex.ts";

test("tasks run one after the other, in the order they were added", async () => {
  const turns = new Mutex();
  const ran: string[] = [];
  const gate = Promise.withResolvers<string>();

  const first = turns.run(async () => {
    ran.push("first begins");
    ran.push(await gate.promise);
  });
  const second = turns.run(async () => {
    ran.push("second begins");
    return await Promise.resolve("second");
  });
  expect(turns.pending).toBe(2);
  gate.resolve("first ends");

  expect(await second).toBe("second");
  await first;
  expect(ran).toEqual(["first begins", "first ends", "second begins"]);
  expect(turns.pending).toBe(0);
});

test("a failing task fails only for its caller, and the next one runs", async () => {
  const turns = new Mutex();

  const failing = turns.run(async () => await Promise.reject(new Error("no")));
  const next = turns.run(async () => await Promise.resolve("yes"));

  await expect(failing).rejects.toThrow("no");
  expect(await next).toBe("yes");
});
