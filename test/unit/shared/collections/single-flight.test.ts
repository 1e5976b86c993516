import { expect, test } from "vitest";
import { singleFlight } from "../../../../shared/collections/single-flight.ts";

test("concurrent calls with one key share the work, and a later call repeats it", async () => {
  const running = new Map<string, Promise<number>>();
  let calls = 0;
  const call = async (key: string) => await singleFlight(running, key, async () => ++calls);

  expect(await Promise.all([call("a"), call("a"), call("b")])).toEqual([1, 1, 2]);
  expect(await call("a")).toBe(3);
});

test("a failure is not cached", async () => {
  const running = new Map<string, Promise<string>>();

  await expect(singleFlight(running, "a", () => Promise.reject(new Error("down")))).rejects.toThrow("down");
  expect(await singleFlight(running, "a", async () => "up")).toBe("up");
});
