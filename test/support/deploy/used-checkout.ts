/** A copy of this checkout in which somebody has left secrets, to build the files of a release from. */
import { cp, mkdir, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { PROJECT } from "./programs.ts";

const DIRECTORIES = [".ci", "cluster-sim", "deploy", "docs", "nodes", "proto", "shared"];
const FILES = [".gitignore", ".npmrc", "CHANGELOG.md", "LICENSE", "package.json", "package-lock.json", "tsconfig.json"];
const SECRETS = [
  ".env",
  "cluster-sim/lab/ca.key",
  "deploy/.env",
  "deploy/admin-password",
  "deploy/certs/ca.key",
  "deploy/compose.override.yaml",
  "deploy/drills/.env",
  "deploy/examples/my-policy.yaml",
  "deploy/helm/meridian/files/tls.key",
  "deploy/helm/meridian/my-values.yaml",
  "deploy/helm/meridian/templates/tls.key",
  "deploy/systemd/environment",
  "docs/.env",
  "nodes/cli/data/first-node",
  "nodes/cli/certs/ca.key",
  "nodes/console/.env.local",
  "proto/.env",
  "shared/credentials.json",
];

/** Fills the new `folder`. It shares this checkout's packages, and its make has nothing left to build. */
export async function copyUsedCheckout(folder: string): Promise<void> {
  for (const name of [...DIRECTORIES, ...FILES]) await cp(join(PROJECT, name), join(folder, name), { recursive: true });
  await symlink(join(PROJECT, "node_modules"), join(folder, "node_modules"));
  await writeFile(join(folder, "Makefile"), "console bundle:\n");
  for (const secret of SECRETS) {
    await mkdir(dirname(join(folder, secret)), { recursive: true });
    await writeFile(join(folder, secret), "# a secret\n", { mode: 0o600 });
  }
}

/** Returns the secrets in the listing of an archive, which has the checkout's directory `source` at `target`. */
export function secretsIn(listing: string, target: string, source = ""): readonly string[] {
  if (!listing.includes(target)) throw new Error(`the archive has no ${target}`);
  return SECRETS.filter(
    (path) => path.startsWith(source) && listing.includes(`${target}${path.slice(source.length)}\n`),
  );
}
