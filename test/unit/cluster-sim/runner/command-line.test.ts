import { describe, expect, test } from "vitest";
import { SCENARIOS } from "../../../../cluster-sim/model/settings.ts";
import { parseRunOptions, USAGE, UsageError } from "../../../../cluster-sim/runner/command-line.ts";

describe("the arguments of make sim", () => {
  test("select one seed of the swarm scenario, on one thread, by default", () => {
    const { specs, jobs } = parseRunOptions([]);
    expect([specs.map(({ again }) => again), jobs]).toEqual([["SEED=1 TICKS=60 SCENARIO=swarm"], 1]);

    const more = parseRunOptions(["--seed", "7", "--count", "2", "--ticks", "8", "--jobs", "2", "--scenario", "lite"]);
    expect(more.specs.map(({ again }) => again)).toEqual([
      "SEED=7 TICKS=8 SCENARIO=lite",
      "SEED=8 TICKS=8 SCENARIO=lite",
    ]);
    expect(more.jobs).toBe(2);
  });

  test("can repeat one story several times: first as it was written, then with varied timing", () => {
    const { specs } = parseRunOptions(["--scenario", "story-44", "--count", "3"]);
    const [written, ...others] = specs.map((spec) => ("story" in spec ? spec.story() : undefined));

    expect(specs.map(({ again }) => again)).toEqual([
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
    expect(() => parseRunOptions(args)).toThrow(UsageError);
  });

  test("can ask for help, which lists every scenario", () => {
    expect(parseRunOptions(["--help"]).isHelp).toBe(true);
    expect(SCENARIOS.filter((scenario) => !USAGE.includes(scenario))).toEqual([]);
  });
});
