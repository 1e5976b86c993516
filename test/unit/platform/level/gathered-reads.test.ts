import { expect, test } from "vitest";
import { GatheredReads } from "../../../../nodes/platform/level/gathered-reads.ts";

const UNREADABLE = 255;

/** Each row is its key. Returns the outcomes, and the number of keys in each call. */
async function read(numbers: readonly number[]) {
  const calls: number[] = [];
  const getMany = async (keys: readonly Uint8Array[]): Promise<readonly Uint8Array[]> => {
    calls.push(keys.length);
    if (keys.some(([first]) => first === UNREADABLE)) throw new Error("unreadable");
    return await Promise.resolve(keys);
  };
  const reads = new GatheredReads({ getMany, get: async (key) => (await getMany([key]))[0] });
  const outcomes = await Promise.allSettled(numbers.map(async (number) => await reads.get(Uint8Array.of(number))));
  return { calls, values: outcomes.map((one) => (one.status === "fulfilled" ? one.value?.[0] : "failed")) };
}

test("the reads of one turn of the event loop reach the store together, 32 at most", async () => {
  const numbers = Array.from({ length: 40 }, (_, index) => index);

  expect(await read(numbers)).toEqual({ calls: [32, 8], values: numbers });
});

test("a row that cannot be read fails no other", async () => {
  expect((await read([1, UNREADABLE, 2])).values).toEqual([1, "failed", 2]);
});
