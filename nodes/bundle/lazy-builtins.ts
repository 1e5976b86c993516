/**
 * Importing one of Node's modules reads all its exports, and so loads what Node would load only on demand: for
 * `node:http`, a whole WebSocket client. The bundle therefore takes just the names that it uses.
 */
import { isBuiltin } from "node:module";
import type { Plugin } from "rolldown";

/** An import as rolldown prints it: a default name, a list of names, both or neither. */
const IMPORT = /^import (?:(?<whole>[\w$]+)?(?:, )?(?<names>\{.*\})? from )?"(?<from>[\w:/]+)";$/gm;

export function lazyBuiltins(): Plugin {
  return {
    name: "lazy-builtins",
    // Every line stays where it is, so the source map remains valid.
    renderChunk: (code) => ({ code: code.replaceAll(IMPORT, rewritten), map: null }),
  };
}

function rewritten(line: string, whole: string | undefined, names: string | undefined, from: string): string {
  if (!isBuiltin(from)) return line;
  return [whole, names?.replaceAll(" as ", ": ")]
    .filter((binding) => binding !== undefined)
    .map((binding) => `const ${binding} = globalThis.process.getBuiltinModule("${from}");`)
    .join(" ");
}
