/** Which modules each command loads. That decides how the bundle is split, and which sources a start compares. */
import { basename, relative } from "node:path";
import type { Plugin } from "rolldown";
import { ROOT } from "./fingerprint.mjs";

const MAIN = "nodes/main.ts";
/** Its dynamic imports are the commands, each in a file of the command's name. */
const COMMANDS = "nodes/cli/commands.ts";
const SERVE = "nodes/cli/commands/node/serve.ts";
/**
 * What most commands load, each part with all that it imports. Left alone, rolldown makes a chunk for every set of commands
 * that share a module, and opening seventy files takes longer than running them.
 */
const COMMON_PARTS = {
  start: MAIN,
  connect: "nodes/cli/remote/connect.ts",
  registry: "nodes/cli/remote/registry-image.ts",
  management: "nodes/cli/remote/management-client.ts",
  transfer: "nodes/cli/copy/copy-with-attachments.ts",
};

type Imports = { readonly eager: readonly string[]; readonly lazy: readonly string[] };

export class ModuleGraph {
  /** By the path below the package. */
  readonly #imports = new Map<string, Imports>();
  readonly #eagerClosures = new Map<string, ReadonlySet<string>>();

  recorder(): Plugin {
    return {
      name: "module-graph",
      moduleParsed: ({ id, importedIds, dynamicallyImportedIds }) => {
        this.#imports.set(pathOf(id), { eager: importedIds.map(pathOf), lazy: dynamicallyImportedIds.map(pathOf) });
      },
    };
  }

  /**
   * Names a chunk after all parts that need the module, so that chunks form no cycle and a node loads nothing that only
   * clients need. `null` leaves the choice to rolldown.
   */
  chunkOf(id: string): string | null {
    const isNeededBy = (root: string): boolean =>
      this.#eagerClosures.getOrInsertComputed(root, () => this.#closureOf([root], "eager")).has(pathOf(id));
    if (isNeededBy(MAIN)) return pathOf(id) === MAIN ? null : "start";
    const parts = Object.entries(COMMON_PARTS).flatMap(([name, root]) => (isNeededBy(root) ? [name] : []));
    return parts.length === 0 ? null : [...parts, ...(isNeededBy(SERVE) ? ["node"] : [])].join("-");
  }

  /** Yields each command's name, with every module that it may load, at once or later. */
  *loadableByCommand(): Generator<[string, ReadonlySet<string>]> {
    for (const file of this.#imports.get(COMMANDS)?.lazy ?? []) {
      yield [basename(file, ".ts"), this.#closureOf([MAIN, file], "lazy too")];
    }
  }

  #closureOf(roots: readonly string[], follows: "eager" | "lazy too"): ReadonlySet<string> {
    const found = new Set(roots);
    for (const path of found) {
      const { eager = [], lazy = [] } = this.#imports.get(path) ?? {};
      for (const next of follows === "eager" || path === COMMANDS ? eager : [...eager, ...lazy]) found.add(next);
    }
    return found;
  }
}

function pathOf(id: string): string {
  return id.startsWith(ROOT) ? relative(ROOT, id) : id;
}
