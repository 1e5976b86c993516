/** Builds the bundle in `nodes/dist`, unless it is up to date. Module loading dominates startup time. */
import { existsSync, renameSync } from "node:fs";
import { chmod, mkdir, mkdtempDisposable, writeFile } from "node:fs/promises";
import { join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { build, type Plugin } from "rolldown";
import { THREAD_SOURCES } from "../../shared/package-files.ts";
import {
  BUNDLE,
  FINGERPRINT_FILE,
  type Fingerprint,
  hashOf,
  isBundleCurrent,
  lockHash,
  ROOT,
  readSource,
  type Subset,
} from "./fingerprint.mjs";
import { lazyBuiltins } from "./lazy-builtins.ts";
import { licensesOf } from "./licenses.ts";
import { ModuleGraph } from "./module-graph.ts";

const BUNDLE_DIRECTORY = fileURLToPath(BUNDLE);
/** Temporary builds go here, at the same depth as the bundle, so their source maps stay valid after the move. */
const TEMP_DIRECTORY = join(ROOT, ".cache");
const ENTRIES = { main: "nodes/main.ts", ...THREAD_SOURCES };
/** Files that shape the bundle without being part of it. */
const BUILD_INPUTS = [
  "package.json",
  ...["build", "lazy-builtins", "module-graph"].map((name) => `nodes/bundle/${name}.ts`),
];
const EXTERNAL = [
  // LevelDB loads its native addon by a path relative to its own files.
  /^(?:classic-)?level$/,
  // The AWS SDK is bundled already.
  /^@aws-sdk\//,
  // Only a node on Azure loads these.
  /^@azure\//,
  // Parts of fastify that a node never loads.
  /^(?:@fastify\/[\w-]+-compiler|light-my-request)$/,
];

/** Reads each source once, so that the fingerprint is of the bundled text even if the file is edited meanwhile. */
function recordSources(sources: Map<string, string>): Plugin {
  return {
    name: "read-sources",
    load: {
      filter: { id: /\.ts$/ },
      handler: (id) => sources.getOrInsertComputed(relative(ROOT, id), readSource),
    },
  };
}

/** Leaves out a command that can start a worker thread, because the graph does not show the sources of those. */
function* subsetsOf(graph: ModuleGraph, sources: ReadonlyMap<string, string>): Generator<[string, Subset]> {
  const all = [...sources].map(([path, text], position) => ({ path, text, position }));
  for (const [command, loadable] of graph.loadableByCommand()) {
    const used = all.filter(({ path }) => loadable.has(path) || BUILD_INPUTS.includes(path));
    if (used.some(({ text }) => /(?<!function )\bthreadFile\(/.test(text))) continue;
    yield [command, { positions: used.map(({ position }) => position), hash: hashOf(used.map(({ text }) => text)) }];
  }
}

async function buildInto(directory: string): Promise<void> {
  const sources = new Map(BUILD_INPUTS.map((path) => [path, readSource(path)]));
  const libraries = lockHash();
  const modules: string[] = [];
  const graph = new ModuleGraph();
  // One build each: code that tests `import.meta.main` must not move into a chunk that entries share.
  for (const [name, source] of Object.entries(ENTRIES)) {
    const isMain = source === ENTRIES.main;
    const { output } = await build({
      cwd: ROOT,
      input: { [name]: source },
      platform: "node",
      tsconfig: false,
      preserveEntrySignatures: "allow-extension",
      external: EXTERNAL,
      plugins: [recordSources(sources), lazyBuiltins(), isMain && graph.recorder()],
      checks: { bundlerTimings: false, ineffectiveDynamicImport: false },
      output: {
        dir: directory,
        // Stable names, so that a running node still finds its lazily loaded chunks after a rebuild.
        chunkFileNames: `${name}.[name].js`,
        codeSplitting: !isMain || {
          includeDependenciesRecursively: false,
          groups: [{ name: (id) => graph.chunkOf(id) }],
        },
        minifyInternalExports: false,
        keepNames: true,
        comments: { legal: true, annotation: false, jsdoc: false },
        sourcemap: true,
        sourcemapExcludeSources: true,
      },
    });
    modules.push(...output.flatMap((file) => (file.type === "chunk" ? file.moduleIds : [])));
  }
  await writeFile(join(directory, "LICENSES.txt"), licensesOf(modules));
  const fingerprint: Fingerprint = {
    sources: [...sources.keys()],
    sourcesHash: hashOf(sources.values()),
    commands: Object.fromEntries(subsetsOf(graph, sources)),
    lockHash: libraries,
  };
  await writeFile(join(directory, FINGERPRINT_FILE), JSON.stringify(fingerprint));
}

/** Running nodes load workers and chunks lazily, so the old bundle stays until the new one is complete. */
async function replaceBundle(): Promise<void> {
  await mkdir(TEMP_DIRECTORY, { recursive: true });
  await using draft = await mkdtempDisposable(join(TEMP_DIRECTORY, "bundle-"));
  await using replaced = await mkdtempDisposable(join(TEMP_DIRECTORY, "bundle-"));
  await buildInto(draft.path);
  await chmod(draft.path, 0o755);
  if (existsSync(BUNDLE_DIRECTORY)) renameSync(BUNDLE_DIRECTORY, join(replaced.path, "dist"));
  renameSync(draft.path, BUNDLE_DIRECTORY);
}

if (!isBundleCurrent()) await replaceBundle();
