/** Checks that the bundle matches its sources, by hash: git, npm and Docker all change modification times. */
// Not imported, for the reason in `lazy-builtins.ts`.
const { createHash } = process.getBuiltinModule("node:crypto");
const { existsSync, readFileSync } = process.getBuiltinModule("node:fs");
const { fileURLToPath } = process.getBuiltinModule("node:url");

export const ROOT = fileURLToPath(new URL("../../", import.meta.url));
export const BUNDLE = new URL("../dist/", import.meta.url);
/** The file of the bundle that holds its `Fingerprint`. */
export const FINGERPRINT_FILE = "fingerprint.json";
const LOCK_FILE = "package-lock.json";

/**
 * `commands` has the sources that each command can load, as positions in `sources`, and their hash. Reading the others
 * too would take longer than most commands.
 * @typedef {{ positions: number[], hash: string }} Subset
 * @typedef {{ sources: string[], sourcesHash: string, commands: Record<string, Subset>, lockHash: string | undefined }} Fingerprint
 */

/** @param {string} path relative to the package */
export function readSource(path) {
  return readFileSync(ROOT + path, "utf8");
}

/** @param {Iterable<string>} texts */
export function hashOf(texts) {
  const hash = createHash("sha256");
  for (const text of texts) hash.update(`${text}\0`);
  return hash.digest("hex");
}

/** Identifies the versions of the bundled libraries. An npm tarball has no lock file. */
export function lockHash() {
  return existsSync(ROOT + LOCK_FILE) ? hashOf([readSource(LOCK_FILE)]) : undefined;
}

/** @param {string} [command] limits the check to the sources of this command */
export function isBundleCurrent(command = "") {
  try {
    /** @type {Fingerprint} */
    // oxlint-disable-next-line typescript/no-unsafe-assignment -- any other shape throws or does not match
    const built = JSON.parse(readFileSync(new URL(FINGERPRINT_FILE, BUNDLE), "utf8"));
    const subset = Object.hasOwn(built.commands, command) ? built.commands[command] : undefined;
    const paths = subset?.positions.map((position) => built.sources[position] ?? "") ?? built.sources;
    const hasSameLibraries = [undefined, built.lockHash].includes(lockHash());
    return hasSameLibraries && hashOf(paths.values().map(readSource)) === (subset?.hash ?? built.sourcesHash);
  } catch {
    // There is no bundle, or one of its sources is gone.
    return false;
  }
}
