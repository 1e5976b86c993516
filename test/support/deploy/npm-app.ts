/** Two releases of an application, made of this project's installed packages. The second upgrades one of them. */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { PROJECT, run } from "./programs.ts";

/** The lock file has jose in two major versions. */
const RELEASES = {
  v1: { jose: "@sigstore/mock/node_modules/jose", installedAt: "202601051012.07" },
  v2: { jose: "jose", installedAt: "202602171543.51" },
};

export type Release = keyof typeof RELEASES;

/** Copies `packages` and the release's jose into `folder`. As after `npm ci`, each release has new times on all files. */
export async function installApp(folder: string, release: Release, packages: readonly string[]): Promise<void> {
  const { jose, installedAt } = RELEASES[release];
  const target = join(folder, "node_modules");
  await mkdir(target, { recursive: true });
  await run("cp", ["-RL", ...packages, jose, target], { cwd: join(PROJECT, "node_modules") });
  await run("find", [folder, "-exec", "touch", "-t", installedAt, "{}", "+"]);
}
