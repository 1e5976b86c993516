/** Tables of how long test files took. A line has seconds, project, path and, if measured, CPU seconds. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";

/** Some files run in several projects, and take another time in each. */
export type TestFile = { readonly project: string; readonly path: string };
export type FileTime = TestFile & { readonly seconds: number; readonly cpuSeconds?: number | undefined };

export const LAST_RUN = new URL("../../../.cache/test-seconds.tsv", import.meta.url);
/** It is committed, because the gate's budget counts it, and a fresh clone has no run to learn from. */
export const RECORDED = new URL("recorded-seconds.tsv", import.meta.url);

export function readTimes(table: URL): readonly FileTime[] {
  const lines = readFileSync(table, "utf8").matchAll(/^([\d.]+)\t([^\t\n]+)\t([^\t\n]+)(?:\t([\d.]+))?$/gm);
  return Array.from(lines, ([, seconds, project = "", path = "", cpu]) => ({
    project,
    path,
    seconds: Number(seconds),
    cpuSeconds: cpu === undefined ? undefined : Number(cpu),
  }));
}

/** Sorts the lines by path, so that two branches that record different files merge. */
export function writeTimes(table: URL, times: readonly FileTime[]): void {
  const byPath = times.toSorted((left, right) => (nameOf(left) < nameOf(right) ? -1 : 1));
  mkdirSync(new URL(".", table), { recursive: true });
  writeFileSync(table, byPath.map(lineOf).join(""));
}

/** Returns a lookup of a file's seconds. */
export function secondsIn(times: readonly FileTime[]): (file: TestFile) => number | undefined {
  const byName = new Map(times.map((time) => [nameOf(time), time.seconds]));
  return (file) => byName.get(nameOf(file));
}

export function nameOf({ project, path }: TestFile): string {
  return `${path} (${project})`;
}

function lineOf({ seconds, project, path, cpuSeconds }: FileTime): string {
  const columns = [seconds.toFixed(1), project, path];
  if (cpuSeconds !== undefined) columns.push(cpuSeconds.toFixed(1));
  return `${columns.join("\t")}\n`;
}
