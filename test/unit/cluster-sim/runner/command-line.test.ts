import { describe, expect, test } from "vitest";
import { SCENARIOS } from "../../../../cluster-sim/model/settings.ts";
import { OrderError, readOrder, USAGE } from "../../../../cluster-sim/runner/command-line.ts";

describe("the arguments of make sim", () => {
  test("select one seed of the swarm scenario, on one thread, by default", () => {
    const { plays, jobs } = readOrder([]);
    expect([plays.map(({ again }) => again), jobs]).toEqual([["SEED=1 TICKS=60 SCENARIO=swarm"], 1]);

    const more = readOrder(["--seed", "7", "--count", "2", "--ticks", "8", "--jobs", "2", "--scenario", "lite"]);
    expect(more.plays.map(({ again }) => again)).toEqual([
      "SEED=7 TICKS=8 SCENARIO=lite",
      "SEED=8 TICKS=8 SCENARIO=lite",
    ]);
    expect(more.jobs).toBe(2);
  });

  test("can repeat one story several times: first as it was written, then with varied timing", () => {
    const { plays } = readOrder(["--scenario", "story-44", "--count", "3"]);
    const [written, ...others] = plays.map((play) => ("tell" in play ? play.tell() : undefined));

    expect(plays.map(({ again }) => again)).toEqual([
      "SCENARIO=story-44",
      "SEED=2 SCENARIO=story-44",
      "SEED=3 SCENARIO=story-44",
    ]);
    expect(others).toEqual([
      { ...written, seed: 1_044 },
      { ...written, seed: 2_044 },
    ]);
  });

  test.for([
    ["--scenario", "nonsense"],
    ["--count", "0"],
    ["--ticks", "1.5"],
    ["--jobs", "0"],
    ["--seed=-1"],
    ["--count", "2", "--svg", "two.svg"],
    ["--unknown"],
  ])("cannot be %s", (args) => {
    expect(() => readOrder(args)).toThrow(OrderError);
  });

  test("can ask for help, which lists every scenario", () => {
    expect(readOrder(["--help"]).isHelp).toBe(true);
    expect(SCENARIOS.filter((scenario) => !USAGE.includes(scenario))).toEqual([]);
  });
});
