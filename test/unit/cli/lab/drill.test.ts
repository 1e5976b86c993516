import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, test } from "vitest";

import { parseSteps } from "../../../../cluster-sim/lab/drill/drill-file.ts";
import { type DrillTarget, runSteps, type StepResult, timeUntil } from "../../../../cluster-sim/lab/drill/run-steps.ts";

const NEVER = new AbortController().signal;
const NODES = ["eu", "us", "ap"].map((region) => ({ name: `${region}-1`, region }));

describe("a drill", () => {
  test("is read from a table of steps, each written as a command of the lab prompt", () => {
    const steps = [
      { at: "0s", load: "5/s" },
      { at: "1s500ms", cut: "eu us ap" },
      { cut: ["eu", "us", "--one-way"] },
      { heal: null },
      { load: "2/s", image: "prod/app:v*" },
      { expect: "convergence", within: "5s" },
      { expect: "nothing lost" },
      { expect: "RPO", atMost: "10s" },
      { expect: "availability", of: "pulls", in: "us ap", atLeast: "99.5%" },
      { expect: "rto", from: "eu", atMost: "5s" },
    ];

    expect(parseSteps(steps, NODES)).toEqual([
      { atMs: 0, kind: "command", words: ["load", "5/s"] },
      { atMs: 1500, kind: "command", words: ["cut", "eu", "us", "ap"] },
      { kind: "command", words: ["cut", "eu", "us", "--one-way"] },
      { kind: "command", words: ["heal"] },
      { kind: "command", words: ["load", "2/s", "prod/app:v*"] },
      { kind: "expect", expectation: { kind: "convergence" }, withinMs: 5000 },
      { kind: "expect", expectation: { kind: "nothing lost" }, withinMs: 30_000 },
      { kind: "expect", expectation: { kind: "rpo", atMostMs: 10_000 }, withinMs: 30_000 },
      {
        kind: "expect",
        expectation: { kind: "availability", percentMin: 99.5, of: "pull", places: ["us", "ap"] },
        withinMs: 30_000,
      },
      { kind: "expect", expectation: { kind: "rto", atMostMs: 5000, from: "eu" }, withinMs: 30_000 },
    ]);
  });

  test.each([
    ["heal", "write a mapping"],
    [{ at: "1s" }, "a step does one thing, not 0"],
    [{ heal: null, kill: "eu" }, "a step does one thing, not 2"],
    [{ at: 5, heal: null }, "at takes a duration"],
    [{ cutt: "eu us" }, '"cutt" is not a lab command'],
    [{ cut: null }, "write: cut A"],
    [{ cut: "mars" }, "no node is called mars"],
    [{ cut: 5 }, "write words"],
    [{ pulls: "2/s", image: "app:v*" }, "image belongs to load"],
    [{ load: "stop", image: "app:v*" }, "write: load 5/s"],
    [{ load: "2/s", image: [] }, "image takes a name"],
    [{ load: "2/s", image: "app:latest" }, "app:latest is no image of a load"],
    [{ load: "2/s", image: "prod/**" }, "prod/** is no image of a load"],
    [{ load: "2/s", image: "Prod/app:v*" }, "Prod/app:v* is no image of a load"],
    [{ expect: "peace" }, "expect convergence, nothing lost"],
    [{ expect: "rpo" }, "this expectation must have the key atMost"],
    [{ expect: "convergence", kill: "eu" }, "kill"],
    [{ expect: "availability", atLeast: "101%" }, "atLeast must be a percentage"],
    [{ expect: "availability", atLeast: "1%", in: "mars" }, "no node is called mars"],
    [{ expect: "rto", atMost: "5s", from: "eu-1" }, "no region is called eu-1; there are eu, us, ap"],
    [{ expect: "availability", atLeast: "1%", from: "mars" }, "no region is called mars"],
    [
      { expect: "availability", atLeast: "1%", from: "eu", in: "us" },
      "write in for the requests at some nodes, or from",
    ],
    [{ expect: "availability", atLeast: "1%", countNoPath: "yes" }, "countNoPath must be"],
    [{ expect: "rpo", atMost: "5s", from: "eu" }, "from"],
    [{ heal: null, within: "5s" }, "within belongs to expect"],
    [{ destroy: "mars" }, "no node is called mars; there are eu-1, us-1, ap-1"],
    [{ cut: "eu us mars" }, "no node is called mars"],
    [{ slow: "eu eu-1 1s" }, "eu and eu-1 are the same node"],
  ])("with the step %j is refused: %s", (step, why) => {
    expect(() => parseSteps([{ heal: null }, step], NODES)).toThrow(`step 2: ${why}`);
  });
});

describe("running a drill", () => {
  test("performs the steps in order and at their times, also after an unmet expectation", async () => {
    const reported: StepResult[] = [];
    const startedMs = performance.now();
    const target: DrillTarget = {
      nowMs: () => performance.now() - startedMs,
      perform: async (words) => words.join(" "),
      check: async ({ kind }) => ({ text: kind, isMet: false }),
      onStep: (step) => reported.push(step),
    };
    const steps = parseSteps(
      [{ at: "100ms", cut: "eu us" }, { expect: "convergence" }, { after: "100ms", heal: null }],
      NODES,
    );

    const results = await runSteps(steps, target, NEVER);

    expect(results.map(({ text, isMet }) => `${text} ${isMet}`)).toEqual([
      "cut eu us true",
      "convergence false",
      "heal true",
    ]);
    expect(results[2]?.atMs).toBeGreaterThanOrEqual(195);
    expect(reported).toEqual(results);
  });

  test("repeats a check until it holds", async () => {
    const answers = [false, false, true];

    expect(await timeUntil(async () => answers.shift() === true, 5_000, NEVER)).toBeGreaterThan(0);
    expect(answers).toEqual([]);
  });

  test("includes the duration of a check in its time limit", async () => {
    expect(await timeUntil(async () => await sleep(50, true), 10, NEVER)).toBeUndefined();
  });
});
