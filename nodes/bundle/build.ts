/** Builds the bundle in `nodes/dist`, unless it is up to date. Loading modules is most of what a start costs. */
import { rm, writeFile } from "node:fs/promises";
import { join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { build, type Plugin } from "rolldown";
import { THREAD_SOURCES } from "../../shared/package-files.ts";
import { BUNDLE, FINGERPRINT_FILE, hashOf, isBundleCurrent, lockHash, ROOT, readSource } from "./fingerprint.mjs";

const FOLDER = fileURLToPath(BUNDLE);
const ENTRIES = { main: "nodes/main.ts", ...THREAD_SOURCES };
/** Files that shape the bundle without being part of it. */
const SETTINGS = ["package.json", "nodes/bundle/build.ts"];
const EXTERNAL = [
  // Finds its native part beside its own files.
  /^(?:classic-)?level$/,
  // Comes as bundles.
  /^@aws-sdk\//,
  // Parts of fastify that a node never loads.
  /^(?:@fastify\/[\w-]+-compiler|light-my-request)$/,
];

/** Reads each source once, so that the fingerprint is of the bundled text even if the file is edited meanwhile. */
function readingInto(sources: Map<string, string>): Plugin {
  return {
    name: "read-sources",
    load: {
      filter: { id: /\.ts$/ },
      handler: (id) => sources.getOrInsertComputed(relative(ROOT, id), readSource),
    },
  };
}

async function buildBundle(): Promise<void> {
  const sources = new Map(SETTINGS.map((path) => [path, readSource(path)]));
  await rm(FOLDER, { recursive: true, force: true });
  // One build each: code that tests `import.meta.main` must not move into a chunk that entries share.
  for (const [name, source] of Object.entries(ENTRIES)) {
    await build({
      cwd: ROOT,
      input: { [name]: source },
      platform: "node",
      tsconfig: false,
      external: EXTERNAL,
      plugins: [readingInto(sources)],
      checks: { bundlerTimings: false, ineffectiveDynamicImport: false },
      output: {
        dir: FOLDER,
        // Stable names, so that a running node still finds the chunks that it loads late after a rebuild.
        chunkFileNames: `${name}.[name].js`,
        minifyInternalExports: false,
        keepNames: true,
        comments: { legal: true, annotation: false, jsdoc: false },
        sourcemap: true,
        sourcemapExcludeSources: true,
      },
    });
  }
  // Written last: until then, and after a build that failed, processes run the sources.
  const fingerprint = { sources: [...sources.keys()], sourcesHash: hashOf(sources.values()), lockHash: lockHash() };
  await writeFile(join(FOLDER, FINGERPRINT_FILE), JSON.stringify(fingerprint));
}

if (!isBundleCurrent()) await buildBundle();
