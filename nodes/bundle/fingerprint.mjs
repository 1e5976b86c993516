/** Checks that the bundle matches its sources, by hash: git, npm and Docker all change modification times. */
import { createHash } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

export const ROOT = fileURLToPath(new URL("../../", import.meta.url));
export const BUNDLE = new URL("../dist/", import.meta.url);
/** The file of the bundle that holds its `Fingerprint`. */
export const FINGERPRINT_FILE = "fingerprint.json";
const LOCK_FILE = "package-lock.json";

/** @typedef {{ sources: string[], sourcesHash: string, lockHash: string | undefined }} Fingerprint */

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

export function isBundleCurrent() {
  try {
    /** @type {Fingerprint} */
    // oxlint-disable-next-line typescript/no-unsafe-assignment -- any other shape throws or does not match
    const built = JSON.parse(readFileSync(new URL(FINGERPRINT_FILE, BUNDLE), "utf8"));
    const hasSameLibraries = [undefined, built.lockHash].includes(lockHash());
    return hasSameLibraries && hashOf(built.sources.values().map(readSource)) === built.sourcesHash;
  } catch {
    // There is no bundle, or one of its sources is gone.
    return false;
  }
}
