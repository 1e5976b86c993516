/** The bundle holds copies of libraries, so it must carry their licences. */
import { readdirSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";
import { ROOT } from "./fingerprint.mjs";

const LIBRARY = /^(?:.*\/)?node_modules\/(?:@[^/]+\/)?[^/]+/;
const LICENSE_FILE = /^(?:licen[cs]e|notice|copying)/i;

/** Concatenates the licences of the bundled `modules`. Falls back to package.json if a library has no licence file. */
export function licensesOf(modules: readonly string[]): string {
  const files = modules.filter((id) => !id.startsWith("\0"));
  const directories = new Set(files.flatMap((file) => LIBRARY.exec(relative(ROOT, file))?.[0] ?? []));
  return [...directories]
    .toSorted()
    .flatMap((directory) => {
      const found = readdirSync(join(ROOT, directory)).filter((name) => LICENSE_FILE.test(name));
      return (found.length > 0 ? found : ["package.json"]).map((name) => join(directory, name));
    })
    .map((file) => `===== ${file.replace(/.*node_modules\//, "")}\n\n${readFileSync(join(ROOT, file), "utf8")}\n`)
    .join("\n");
}
