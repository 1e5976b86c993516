import { pathToFileURL } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { readSeconds, writeSeconds } from "../support/runner/file-seconds.ts";
import { longestFirst } from "../support/runner/longest-first.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

const TIMES = { a1: { seconds: 9 }, a2: { seconds: 20.5, cpuSeconds: 2.5 }, b1: { seconds: 4 }, b2: { seconds: 100 } };
const SECONDS = new Map(Object.entries(TIMES));

test("the longest files start first, kind by kind, and those without a time last", () => {
  const files = ["a4", "a3", "a1", "a2", "b1", "b2"].map((path) => ({ path, kind: path.charAt(0) }));

  expect(longestFirst(files, SECONDS).map(({ path }) => path)).toEqual(["b2", "b1", "a2", "a1", "a4", "a3"]);
});

test("a table of times is read as it was written, with the longest first", async () => {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  const table = pathToFileURL(`${path}/new/seconds.tsv`);

  writeSeconds(table, SECONDS);

  expect([...readSeconds(table)]).toEqual(Object.entries({ b2: TIMES.b2, a2: TIMES.a2, a1: TIMES.a1, b1: TIMES.b1 }));
});
