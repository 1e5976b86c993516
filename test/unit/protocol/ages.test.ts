import { expect, test } from "vitest";
import { Ages, type Jump, jumpsAfter } from "../../../nodes/protocol/ages.ts";

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const START_MS = 20_000 * DAY_MS;

class Node {
  #reading = { wallMs: START_MS, runningMs: 0 };
  jumps: readonly Jump[] = [];

  run(forMs: number): this {
    this.#reading = { wallMs: this.#reading.wallMs + forMs, runningMs: this.#reading.runningMs + forMs };
    return this;
  }

  jump(byMs: number): this {
    this.#reading = { ...this.#reading, wallMs: this.#reading.wallMs + byMs };
    this.jumps = jumpsAfter(this.jumps, byMs, this.#reading);
    return this;
  }

  get ages(): Ages {
    return new Ages(this.#reading, this.jumps);
  }
}

test.for([
  { what: "a restart counts after an hour", byMs: 3 * MINUTE_MS, ageMs: 62 * MINUTE_MS, afterMs: HOUR_MS },
  { what: "a week counts after a day", byMs: 7 * DAY_MS, ageMs: 5 * DAY_MS, afterMs: DAY_MS },
  { what: "a year counts after 52 days", byMs: 364 * DAY_MS, ageMs: 90 * DAY_MS, afterMs: 52 * DAY_MS },
  { what: "no jump makes a short age longer", byMs: 364 * DAY_MS, ageMs: HOUR_MS, afterMs: HOUR_MS },
  { what: "no doubt makes an age longer than it is", byMs: 7 * DAY_MS, ageMs: 30 * DAY_MS, afterMs: 23 * DAY_MS },
])("$what", ({ byMs, ageMs, afterMs }) => {
  const node = new Node().jump(byMs);

  expect(node.ages.dueMs(START_MS, ageMs)).toBe(node.ages.nowMs + afterMs);
  expect([afterMs - 1, 1].map((ms) => node.run(ms).ages.hasAge(START_MS, ageMs))).toEqual([false, true]);
});

test("what is stamped after a jump goes on time", () => {
  const { ages } = new Node().jump(365 * DAY_MS).run(MINUTE_MS);

  expect(ages.dueMs(ages.nowMs, DAY_MS)).toBe(ages.nowMs + DAY_MS);
});

test("a jump that is corrected leaves no doubt", () => {
  const node = new Node().jump(365 * DAY_MS).run(DAY_MS);

  expect(node.jump(-365 * DAY_MS).jumps).toEqual([]);
});

test("a node that starts every minute keeps few jumps, and forgets none", () => {
  const node = new Node();
  for (let start = 0; start < 50; start += 1) node.jump(HOUR_MS).run(MINUTE_MS);

  expect([node.jumps.length, node.ages.cutoffMs(DAY_MS)]).toEqual([32, START_MS + 50 * MINUTE_MS - DAY_MS]);
});

test.for([8 * HOUR_MS, 10 * MINUTE_MS, MINUTE_MS])("a node that runs for %i ms a day still gets to delete", (ranMs) => {
  const node = new Node();
  for (let day = 0; day < 365; day += 1) node.jump(DAY_MS - ranMs).run(ranMs);

  expect(node.ages.hasAge(START_MS, 30 * DAY_MS)).toBe(true);
});
