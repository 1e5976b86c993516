/** The figures of `make sim SCENARIO=membership`, on as many fleets as a test may take. */
import { expect, test } from "vitest";
import { stressed, timesToKnow, traffic } from "../../../cluster-sim/membership/figures.ts";
import { effort } from "../../support/runner/effort.ts";

function median(sorted: readonly number[]): number {
  return sorted[sorted.length >> 1] ?? Number.NaN;
}

const FLEETS = effort([10], [10, 100]);
const DEATHS = [
  [10, 40, 12],
  [100, 8, 21],
] as const;

test.each(DEATHS.filter(([nodes]) => FLEETS.includes(nodes)))(
  "among %i nodes all learn of a death: in the median of %i deaths within %i s",
  (nodes, deaths, seconds) => {
    const times = timesToKnow(nodes, deaths, 1);

    expect(median(times)).toBeLessThanOrEqual(seconds);
    expect(times.at(-1)).toBeLessThanOrEqual(30);
  },
);

test.each(FLEETS)("of %i nodes none is declared dead while a tenth repeatedly freeze for 16 s", (nodes) => {
  expect(stressed(nodes, 5, 1)).toEqual({ falseDeaths: 0, nodeHours: 5 });
});

test("a node among a hundred sends less than 200 bytes a second to monitor the others", () => {
  expect(traffic(100, 1)).toBeLessThanOrEqual(200);
});
