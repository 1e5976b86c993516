/**
 * Loaded before anything else (`node --import`), applies the deliberate bug that `MERIDIAN_BUG` names to its source
 * files while they load. Fails when the bug does not fit a file, or a file is never loaded.
 */
import { registerHooks } from "node:module";
import path from "node:path";
import process from "node:process";
import { pathToFileURL } from "node:url";
import { isMainThread } from "node:worker_threads";
import { DELIBERATE_BUGS } from "./deliberate-bugs.ts";
import { applyChange, type SourceChange } from "./source-change.ts";
import { CHANGES } from "./torture-bugs.ts";

/** Differs from every exit code of the simulator. */
const EXIT_DOES_NOT_FIT = 70;

const name = process.env["MERIDIAN_BUG"];
const bug = [...DELIBERATE_BUGS, ...CHANGES].find((one) => one.name === name);
if (bug === undefined) fail(`there is no deliberate bug called ${name}`);

const changes = Map.groupBy(
  [bug, ...(bug.also ?? [])],
  ({ file }) => pathToFileURL(path.join(import.meta.dirname, "../../..", file)).href,
);
const loadedUrls = new Set<string>();

registerHooks({
  load: (loaded, context, nextLoad) => {
    const module = nextLoad(loaded, context);
    const own = changes.get(loaded);
    if (own === undefined) return module;
    const { source } = module;
    const text = typeof source === "string" ? source : new TextDecoder().decode(source ?? undefined);
    loadedUrls.add(loaded);
    return { ...module, source: own.reduce(planted, text) };
  },
});

process.on("exit", () => {
  if (!isMainThread) return;
  for (const [url, [change]] of changes) if (!loadedUrls.has(url)) fail(`${change?.file} was never loaded`);
});

function planted(text: string, change: SourceChange): string {
  try {
    return applyChange(text, change);
  } catch (cause) {
    return fail(`"${name}": ${String(cause)}`);
  }
}

function fail(why: string): never {
  process.stderr.write(`plant-bug: ${why}\n`);
  process.exit(EXIT_DOES_NOT_FIT);
}
