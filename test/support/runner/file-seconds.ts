/** Tables of how long test files took. A line has seconds, path and, if measured, CPU seconds; the longest comes first. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";

export type FileTime = { readonly seconds: number; readonly cpuSeconds?: number | undefined };
export type FileSeconds = ReadonlyMap<string, FileTime>;

export const LAST_RUN = new URL("../../../.cache/test-seconds.tsv", import.meta.url);
/** It is committed, because a fresh clone has no run to learn from. */
export const RECORDED = new URL("recorded-seconds.tsv", import.meta.url);

export function readSeconds(table: URL): FileSeconds {
  const lines = readFileSync(table, "utf8").matchAll(/^([\d.]+)\t([^\t\n]+)(?:\t([\d.]+))?$/gm);
  return new Map(
    lines.map(([, seconds, file = "", cpu]) => [
      file,
      { seconds: Number(seconds), cpuSeconds: cpu === undefined ? undefined : Number(cpu) },
    ]),
  );
}

export function writeSeconds(table: URL, files: FileSeconds): void {
  const longestFirst = [...files].toSorted(([, left], [, right]) => right.seconds - left.seconds);
  mkdirSync(new URL(".", table), { recursive: true });
  writeFileSync(table, longestFirst.map(([file, time]) => lineOf(file, time)).join(""));
}

function lineOf(file: string, { seconds, cpuSeconds }: FileTime): string {
  const columns = [seconds.toFixed(1), file];
  if (cpuSeconds !== undefined) columns.push(cpuSeconds.toFixed(1));
  return `${columns.join("\t")}\n`;
}
