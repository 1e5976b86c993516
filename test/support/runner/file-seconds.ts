/** Tables of how long test files took. Each line has the seconds, a tab and the path; the longest comes first. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";

export type FileSeconds = ReadonlyMap<string, number>;

export const LAST_RUN = new URL("../../../.cache/test-seconds.tsv", import.meta.url);
/** It is committed, because a fresh clone has no run to learn from. */
export const RECORDED = new URL("recorded-seconds.tsv", import.meta.url);

export function readSeconds(table: URL): FileSeconds {
  const lines = readFileSync(table, "utf8").matchAll(/^([\d.]+)\t(.+)$/gm);
  return new Map(lines.map(([, seconds, file = ""]) => [file, Number(seconds)]));
}

export function writeSeconds(table: URL, files: FileSeconds): void {
  const longestFirst = [...files].toSorted(([, left], [, right]) => right - left);
  mkdirSync(new URL(".", table), { recursive: true });
  writeFileSync(table, longestFirst.map(([file, seconds]) => `${seconds.toFixed(1)}\t${file}\n`).join(""));
}
