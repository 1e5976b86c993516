import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import { DescriptorBudget } from "../../../../shared/collections/descriptor-budget.ts";

const NEVER = new AbortController().signal;

/** Requests may use 31 of its descriptors. */
function budgetWith(used: number): DescriptorBudget {
  const budget = new DescriptorBudget();
  budget.limitTo(32);
  budget.take(used);
  return budget;
}

test("requests wait in order, and leave room for a new connection", async () => {
  const budget = budgetWith(29);
  const granted: string[] = [];
  const release = await budget.reserve(1, NEVER);

  const upload = budget.reserve(2, NEVER).finally(() => granted.push("upload"));
  const download = budget.reserve(1, NEVER).finally(() => granted.push("download"));
  await nextTurn();
  expect(granted).toEqual([]);

  release();
  release();
  await nextTurn();
  expect([granted, budget.used, budget.isExhausted]).toEqual([["upload"], 31, false]);

  (await upload)();
  await download;
  expect(budget.used).toBe(30);
});

test("a request that stops waiting holds nothing, and delays nobody", async () => {
  const budget = budgetWith(30);
  const client = new AbortController();
  const upload = budget.reserve(2, client.signal);
  const download = budget.reserve(1, NEVER);

  client.abort(new Error("gone"));

  await expect(upload).rejects.toThrow("gone");
  expect(budget.hasWaiters).toBe(false);
  await download;
  expect(budget.used).toBe(31);
});
