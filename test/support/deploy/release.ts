/** Earlier releases as real programs, from the git history. A test that uses one declares `needs("history")`. */
import { mkdir, readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { PROJECT, run } from "./programs.ts";

export const LAST_RELEASE = { commit: "de157512f", version: "0.8.0" } as const;
/** The latest release whose nodes are refused. */
export const TOO_OLD_RELEASE = { commit: "ba488881", version: "0.7.0" } as const;
/** A checkout keeps the version of the last release until the next, which would hide a node that was not upgraded. */
export const LAST_RELEASE_MARKED = `${LAST_RELEASE.version}+${LAST_RELEASE.commit}`;

const SOURCES = ["package.json", "nodes", "shared", "proto", "cluster-sim", "deploy"];

/**
 * Unpacks `commit` into the new `folder`, and returns the path of its `meridian`. It uses this checkout's packages and
 * has no console, so it downloads nothing. `version` replaces the version that it reports.
 */
export async function unpackRelease(commit: string, folder: string, version?: string): Promise<string> {
  const archive = join(folder, "sources.tar");
  await mkdir(folder, { recursive: true });
  // With a Makefile the launcher takes the folder for a checkout, and does not try to build the console.
  await run("git", ["archive", "--output", archive, commit, "Makefile", ...SOURCES]);
  await run("tar", ["-xf", archive, "-C", folder]);
  await symlink(join(PROJECT, "node_modules"), join(folder, "node_modules"));
  if (version !== undefined) {
    const file = join(folder, "shared/version.ts");
    const source = await readFile(file, "utf8");
    await writeFile(file, source.replace(/^export const VERSION\b.*/m, `export const VERSION = "${version}";`));
  }
  // As released: a bundle also starts in half the time.
  await run(process.execPath, [join(folder, "nodes/bundle/build.ts")]);
  return join(folder, "nodes/cli/meridian");
}
