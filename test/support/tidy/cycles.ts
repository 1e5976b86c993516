import type { SourceFile } from "./source-file.ts";
import { importedFile, moduleOf } from "./tiers.ts";

type Edge = readonly [source: string, target: string];

/**
 * Returns the import cycles that a depth-first search meets, as `a → b → a`. Imports of types count: files that need
 * each other's types are really one idea.
 */
export function circlesAmong(files: readonly SourceFile[]): readonly string[] {
  return circlesIn(importsOf(files));
}

/**
 * The same for folders that lie side by side, each with all that is below it. The files of their parent folder wire them
 * or are shared by them. Between modules the tiers rule cycles out.
 */
export function circlesAmongFolders(files: readonly SourceFile[]): readonly string[] {
  const edges = importsOf(files).flatMap(([source, target]): readonly Edge[] => {
    if (moduleOf(source) !== moduleOf(target)) return [];
    const [from, to] = [source.split("/"), target.split("/")];
    const depth = from.findIndex((name, index) => name !== to[index]) + 1;
    return depth < Math.min(from.length, to.length)
      ? [[from.slice(0, depth).join("/"), to.slice(0, depth).join("/")]]
      : [];
  });
  return circlesIn(edges);
}

function importsOf(files: readonly SourceFile[]): readonly Edge[] {
  return files.flatMap(({ path, scan }) =>
    scan.imports.flatMap(({ specifier }): readonly Edge[] => {
      const target = specifier === undefined ? undefined : importedFile(path, specifier);
      return target === undefined ? [] : [[path, target]];
    }),
  );
}

function circlesIn(edges: readonly Edge[]): readonly string[] {
  const targetsOf = new Map<string, Set<string>>();
  for (const [source, target] of edges) targetsOf.getOrInsert(source, new Set()).add(target);
  const finished = new Set<string>();
  const circles: string[] = [];

  const visit = (file: string, trail: readonly string[]): void => {
    const start = trail.indexOf(file);
    if (start !== -1) {
      circles.push([...trail.slice(start), file].join(" → "));
      return;
    }
    if (finished.has(file)) return;
    for (const target of targetsOf.get(file) ?? []) visit(target, [...trail, file]);
    finished.add(file);
  };

  for (const file of targetsOf.keys()) visit(file, []);
  return circles;
}
