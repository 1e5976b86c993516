/** Locates the package's files. Bundling moves code, so no other module may rely on `import.meta.url`. */
const IS_BUNDLED = !import.meta.url.endsWith(".ts");

/** `path` is relative to the root of the package. */
export function packageFile(path: string): URL {
  return new URL(`${IS_BUNDLED ? "../.." : ".."}/${path}`, import.meta.url);
}

/** The process entry point. It starts the bundle if that is up to date, or else the sources. */
export const START_FILE: URL = packageFile("nodes/bundle/start.mjs");

/** Each worker thread is an entry point of the bundle. */
export const THREAD_SOURCES = {
  "delta-thread": "nodes/platform/deltas/delta-thread.ts",
  "password-thread": "nodes/http/auth/password-thread.ts",
  "send-thread": "nodes/platform/sendfile/send-thread.ts",
  "tls-thread": "nodes/http/tls/tls-thread.ts",
  "watchdog-thread": "nodes/platform/process/watchdog-thread.ts",
  "write-thread": "nodes/platform/staging/write-thread.ts",
} as const;

export function threadFile(name: keyof typeof THREAD_SOURCES): URL {
  return packageFile(IS_BUNDLED ? `nodes/dist/${name}.js` : THREAD_SOURCES[name]);
}
