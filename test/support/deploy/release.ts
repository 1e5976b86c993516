/** Earlier releases as real programs, from the git history. A test that uses one declares `needs("history")`. */
import { existsSync } from "node:fs";
import { mkdir, readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { PROJECT, run } from "./programs.ts";

/** The last one whose nodes record no owner of a prefix, and set an immutable tag before its write concern is met. */
export const RELEASE_0_6 = { commit: "39bb0035", version: "0.6.0" } as const;
export const LAST_RELEASE = { commit: "39bb0035", version: "0.6.0" } as const;
/** The last one without a .deb, tunnels, lists of images in use, and layers that neighbours share in a bucket. */
export const RELEASE_0_5 = { commit: "e2267764", version: "0.5.0" } as const;
/** The last one without deltas, and whose systemd service downloads Node. */
export const RELEASE_0_4 = { commit: "a2939892", version: "0.4.0" } as const;
/** The last one without traffic counts, reports of edges and pulls in pieces. */
export const RELEASE_0_3 = { commit: "911bdef9", version: "0.3.0" } as const;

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
  const build = join(folder, "nodes/bundle/build.ts");
  if (existsSync(build)) await run(process.execPath, [build]);
  return join(folder, "nodes/cli/meridian");
}
