/**
 * undici's entry loads all of it, including `fetch`, WebSockets, caches and mocks, and rolldown cannot drop the unused
 * exports of CommonJS. So static imports get a copy of the entry without them, which shares every other module with the
 * whole one. `import("undici")` gets the whole one.
 */
import { readFileSync } from "node:fs";
import type { Plugin } from "rolldown";
import { parseAst } from "rolldown/parseAst";

/** The build fails if a module imports another name. */
const KEPT = ["Agent", "Pool", "ProxyAgent", "buildConnector", "errors"];
const FACADE = "\0undici";
const TRIMMED = "?trimmed";

export function trimUndici(): Plugin {
  return {
    name: "trim-undici",
    resolveId: {
      filter: { id: /^undici$/ },
      async handler(id, importer, { kind }) {
        if (importer !== FACADE) return kind === "import-statement" ? FACADE : null;
        return `${(await this.resolve(id))?.id}${TRIMMED}`;
      },
    },
    load: {
      filter: { id: /^\0undici$|\?trimmed$/ },
      handler: (id) =>
        id === FACADE
          ? `export { ${KEPT.join(", ")} } from "undici";`
          : withoutUnused(readFileSync(id.slice(0, -TRIMMED.length), "utf8")),
    },
  };
}

/** Drops the other exports, and then every declaration whose names no later statement mentions. */
function withoutUnused(source: string): string {
  const kept: string[] = [];
  const mentioned = new Set<string>();
  for (const statement of parseAst(source).body.toReversed()) {
    const text = source.slice(statement.start, statement.end);
    const exported = /^module\.exports\.(\w+)/.exec(text)?.[1];
    const declared = /^(?:const ([^=]+)=|function (\w+))/.exec(text)?.slice(1).join(" ");
    if (exported !== undefined && !KEPT.includes(exported)) continue;
    if (declared !== undefined && !wordsOf(declared).some((name) => mentioned.has(name))) continue;
    for (const word of wordsOf(text)) mentioned.add(word);
    kept.unshift(text);
  }
  return kept.join(";\n");
}

function wordsOf(text: string): readonly string[] {
  return text.match(/[\w$]+/g) ?? [];
}
