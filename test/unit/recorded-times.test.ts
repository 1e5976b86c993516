import { pathToFileURL } from "node:url";
import { describe, expect, onTestFinished, test } from "vitest";
import { breachesOfBudget, filesIn } from "../support/runner/budget.ts";
import { readTimes, writeTimes } from "../support/runner/file-seconds.ts";
import { evenShards, longestFirst } from "../support/runner/longest-first.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

const fileOf = (path: string) => ({ path, project: path.charAt(0) });
const TIMES = [
  { ...fileOf("a1"), seconds: 9 },
  { ...fileOf("a2"), seconds: 20.5, cpuSeconds: 2.5 },
  { ...fileOf("b1"), seconds: 4.5 },
  { ...fileOf("b2"), seconds: 30 },
];

test("the longest files start first, project by project, and those without a time last", () => {
  const files = ["a4", "a3", "a1", "a2", "b1", "b2"].map(fileOf);

  expect(longestFirst(files, TIMES).map(({ path }) => path)).toEqual(["b2", "b1", "a2", "a1", "a4", "a3"]);
});

test("shards take about the same time, in whichever order the runner lists the files", () => {
  const files = ["a4", "a3", "a1", "a2", "b1", "b2"].map(fileOf);
  const shards = [["b2", "a3", "a4"].map(fileOf), ["a2", "a1", "b1"].map(fileOf)];

  expect([evenShards(files, TIMES, 2), evenShards(files.toReversed(), TIMES, 2)]).toEqual([shards, shards]);
});

test("a table keeps a time for each project that runs a file", async () => {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  const table = pathToFileURL(`${path}/new/seconds.tsv`);
  const rerun = { path: "b2", project: "tls", seconds: 7 };

  writeTimes(table, [rerun, ...TIMES.toReversed()]);

  expect(readTimes(table)).toEqual([...TIMES, rerun]);
});

describe("the gate's budget", () => {
  const files = ["a1", "a2", "b1"].map(fileOf);

  test("counts only the gate's files, and fails one second above", () => {
    expect(breachesOfBudget(files, TIMES, 34)).toEqual([]);
    expect(breachesOfBudget(files, TIMES, 33)).toEqual([
      expect.stringMatching(/take 34 s, and its budget is 33 s.*\n {2}20.5 s {2}a2 \(a\)\n.*make test-times.*SLOW/s),
    ]);
  });

  test("fails for a file that has a time only in another project, and says how to record or move it", () => {
    expect(breachesOfBudget([...files, { path: "a1", project: "tls" }], TIMES, 100)).toEqual([
      expect.stringMatching(/no recorded time:\n {2}a1 \(tls\)\n.*make test FILES="a1" && make test-times.*SLOW/s),
    ]);
  });

  test("does not pass without files", () => {
    expect(breachesOfBudget([], TIMES, 100)).toEqual(["The gate has no test files."]);
  });

  test("counts a file once for each project that runs it, and no soak", () => {
    const gate = filesIn("basic", "gate");
    const projectsOf = (wanted: string) => gate.filter(({ path }) => path === wanted).map(({ project }) => project);

    expect(projectsOf("test/registry-api/uploads.test.ts")).toEqual(["registry-api", "balanced", "azurite"]);
    expect(gate.filter(({ path }) => path.includes(".soak."))).toEqual([]);
  });
});
