import { expect, test } from "vitest";
import { Lazy } from "../../../shared/lazy.ts";

test("a value is created once, at the first load that succeeds", async () => {
  let attempts = 0;
  const lazy = new Lazy(async () => {
    attempts += 1;
    if (attempts === 1) throw new Error("EMFILE");
    return attempts;
  });
  expect([attempts, lazy.loaded]).toEqual([0, undefined]);

  await expect(lazy.load()).rejects.toThrow("EMFILE");

  expect(await Promise.all([lazy.load(), lazy.load()])).toEqual([2, 2]);
  expect([await lazy.load(), lazy.loaded]).toEqual([2, 2]);
});
