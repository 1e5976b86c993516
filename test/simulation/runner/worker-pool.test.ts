import { expect, test } from "vitest";
import { parseRunOptions } from "../../../cluster-sim/runner/command-line.ts";
import { runAll } from "../../../cluster-sim/runner/worker-pool.ts";

const CALM = ["--count", "3", "--ticks", "1", "--scenario", "calm"];

test("stories give the same results on several threads as on one", async () => {
  const hashesOf = async (args: readonly string[]): Promise<readonly string[]> => {
    const results = await Array.fromAsync(runAll(parseRunOptions(args)));
    return results.map(({ spec, outcome }) => `${spec.name} ${outcome.traceHash}`).toSorted();
  };

  expect(await hashesOf([...CALM, "--jobs", "2"])).toEqual(await hashesOf(CALM));
});
