/**
 * Lets Node run sources that npm has installed: below a directory `node_modules` it refuses to strip types by itself. The
 * launcher loads this first, into every thread and every process that Meridian starts.
 */
import { readFileSync } from "node:fs";
import { registerHooks, stripTypeScriptTypes } from "node:module";
import { fileURLToPath } from "node:url";

registerHooks({
  load: (url, context, nextLoad) => {
    if (!url.startsWith("file:") || !url.endsWith(".ts")) return nextLoad(url, context);
    const source = stripTypeScriptTypes(readFileSync(fileURLToPath(url), "utf8"));
    return { format: "module", shortCircuit: true, source };
  },
});
