/** Creates the service's user, and gives it a node's files. Saved files come back with any owner and mode. */
import { lstatSync } from "node:fs";
import { chmod, chown, lstat, readdir, realpath, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { NodeConfig } from "../../../shared/config/config.ts";
import { runProgram } from "./run-program.ts";
import { type ServiceUser, WORLD_READABLE } from "./setup-files.ts";
import type { Layout } from "./setup-options.ts";

export async function ensureServiceUser(): Promise<ServiceUser> {
  const run = async (command: string) =>
    await runProgram(command, "create the system user and group meridian, and repeat the command");
  const add = "useradd --system --user-group --home-dir /var/lib/meridian --shell /usr/sbin/nologin meridian";
  await run("id meridian").catch(async () => await run(add));
  return { uid: Number(await run("id -u meridian")), gid: Number(await run("id -g meridian")) };
}

/** The directory may hold files of other programs, so only those that the node uses are changed. */
export async function grantFiles(layout: Layout, config: NodeConfig, user: ServiceUser): Promise<void> {
  const { directory, configFile, caFile, state, data } = layout;
  const { mode } = await stat(directory);
  const isOpenToOthers = (mode & 0o005) === 0o005;
  await chown(directory, 0, isOpenToOthers ? -1 : user.gid);
  await chmod(directory, isOpenToOthers ? 0o755 : 0o750);
  for (const path of [configFile, join(directory, "environment"), ...filesNamedIn(config)]) {
    if (dirname(path) !== directory || lstatSync(path, { throwIfNoEntry: false })?.isFile() !== true) continue;
    await chown(path, 0, user.gid);
    await chmod(path, path === caFile ? WORLD_READABLE : 0o640);
  }
  for (const path of [state, data]) await grantTree(path, user);
}

function filesNamedIn(section: unknown): readonly string[] {
  if (typeof section !== "object" || section === null) return [];
  return Object.entries(section).flatMap(([key, value]: [string, unknown]) =>
    key.endsWith("File") && typeof value === "string" ? [value] : filesNamedIn(value),
  );
}

async function grantTree(path: string, { uid, gid }: ServiceUser): Promise<void> {
  // The service may have created a link, which root must not follow.
  const root = (await lstat(path)).uid === 0 ? await realpath(path) : path;
  const names = [".", ...(await readdir(root))].filter((name) => name !== "lost+found");
  // A node that has run here needs no walk through all its blobs.
  if (names.every((name) => lstatSync(join(root, name), { throwIfNoEntry: false })?.uid === uid)) return;
  await runProgram(`chown -hR ${uid}:${gid}`, `make the user meridian the owner of ${path}`, root);
}
