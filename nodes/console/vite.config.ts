import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { gzipSync } from "node:zlib";
import { svelte } from "@sveltejs/vite-plugin-svelte";
import { defineConfig, type Plugin } from "vite";

/** Writes a gzipped copy of each asset at build time, so that nodes need not compress at run time. */
const precompress: Plugin = {
  name: "precompress",
  writeBundle: async ({ dir = "" }, bundle) => {
    for (const name of Object.keys(bundle)) {
      await writeFile(join(dir, `${name}.gz`), gzipSync(await readFile(join(dir, name)), { level: 9 }));
    }
  },
};

/**
 * Strips each shared/api module down to its endpoints' methods and paths, which keeps typebox out of the bundle.
 * Importing any other value from such a file fails the build.
 */
const withoutSchemas: Plugin = {
  name: "without-schemas",
  load: async (file) => {
    if (!/\/shared\/api\/(?!endpoint\.ts)[\w-]+\.ts$/.test(file)) return undefined;
    // oxlint-disable-next-line typescript/no-unsafe-assignment -- a computed import has no type
    const exported: Record<string, object> = await import(pathToFileURL(file).href);
    return Object.entries(exported)
      .filter(([name]) => name.endsWith("_API"))
      .map(
        ([name, table]) =>
          `export const ${name} = ${JSON.stringify(table, [...Object.keys(table), "method", "path"])};`,
      )
      .join("\n");
  },
};

/** uPlot throws at import if the browser's language is not a valid tag, such as `en-US@posix`. That blanks every page. */
const fixedChartLocale: Plugin = {
  name: "fixed-chart-locale",
  transform: (code, file) => (file.endsWith("/uPlot.esm.js") ? code.replace("nav.language", '"en"') : undefined),
};

export default defineConfig({
  // With `tree`, Svelte never assigns innerHTML, which the content security policy forbids.
  plugins: [
    svelte({ configFile: false, compilerOptions: { runes: true, fragments: "tree" } }),
    withoutSchemas,
    fixedChartLocale,
    precompress,
  ],
  build: {
    assetsInlineLimit: 0,
    modulePreload: false,
    license: { fileName: "licenses.md" },
    rolldownOptions: {
      checks: { bundlerTimings: false },
      output: { entryFileNames: "assets/console.js", assetFileNames: "assets/console[extname]" },
    },
  },
});
