/** Keeps `promises.yaml` in step with the guides and the tests. It cannot tell whether a test proves its line. */
import { globSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { hasTest } from "./support/manual/has-test.ts";

type TitleByFile = Readonly<Record<string, string>>;

const ROOT = join(import.meta.dirname, "..");
const read = (file: string): string => readFileSync(join(ROOT, file), "utf8");
const PROMISES: Record<string, Record<string, readonly TitleByFile[]>> = parse(read("test/promises.yaml"));
const GUIDES = globSync("docs/*.md", { cwd: ROOT }).map((file) => basename(file, ".md"));

function promisesOf(guide: string): readonly string[] {
  const sections = read(`docs/${guide}.md`).split(/^## /m);
  return sections.find((section) => section.startsWith("What you can rely on"))?.match(/(?<=^- ).*/gm) ?? [];
}

test.for([...new Set([...GUIDES, ...Object.keys(PROMISES)])])(
  "promises.yaml names existing tests for each promise of docs/%s.md, in order",
  (guide) => {
    const entries = Object.entries(PROMISES[guide] ?? {}).filter(([, tests]) => tests.length > 0);
    const named = entries.flatMap(([, tests]) => tests.flatMap((one) => Object.entries(one)));
    const firstWords = entries.map(([words]) => words);

    expect(promisesOf(guide).map((line, at) => line.slice(0, firstWords[at]?.length))).toEqual(firstWords);
    expect(named.filter(([file, words]) => !hasTest(file, words))).toEqual([]);
  },
);
