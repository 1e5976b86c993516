/** Writes a node's files, all or none, with the owners and modes that the service needs. */
import { existsSync } from "node:fs";
import { access, chmod, constants, lchown, mkdir, open, rm } from "node:fs/promises";
import { dirname } from "node:path";
import { commitFile as commitStaged, listIfExists, syncDirectory } from "../../platform/files/directories.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";
import { fileFailure, withFileFailure } from "../terminal/file-failure.ts";
import type { Layout } from "./setup-options.ts";

export type ServiceUser = { readonly uid: number; readonly gid: number };
/** A file without `mode` is secret: only its owner and the service can read it. */
export type SetupFile = { readonly path: string; readonly text: string; readonly mode?: number };

export const WORLD_READABLE = 0o644;

export function expectAbsent(paths: readonly string[]): void {
  const where = paths.find((path) => existsSync(path));
  if (where === undefined) return;
  const hint = "keep using that node, or choose another --dir; to start over, remove its files and data first";
  throw new CliError({ exitCode: EXIT.conflict, what: "the file already exists, and is not overwritten", where, hint });
}

export async function createDirectories({ directory, state, data }: Layout, user?: ServiceUser): Promise<void> {
  for (const path of [directory, state, data]) {
    await withFileFailure(path, createDirectory(path, path === directory ? 0o755 : 0o700));
    await withFileFailure(path, access(path, constants.W_OK));
    // A directory with contents keeps its owner. The service may have created a link, which root must not follow.
    if (user !== undefined && path !== directory && (await isEmpty(path))) await lchown(path, user.uid, user.gid);
  }
}

export async function expectNoData({ data }: Layout): Promise<void> {
  if (await isEmpty(data)) return;
  const hint = "a new node needs an empty one; choose it with --data";
  throw new CliError({ exitCode: EXIT.conflict, what: "the data directory is not empty", where: data, hint });
}

async function isEmpty(directory: string): Promise<boolean> {
  return ((await withFileFailure(directory, listIfExists(directory))) ?? []).every((name) => name === "lost+found");
}

/** Sets modes explicitly, because under a strict umask the service could not reach its files. */
export async function createDirectory(path: string, mode = 0o755): Promise<void> {
  if (existsSync(`${path}/`)) return;
  await createDirectory(dirname(path));
  await mkdir(path, mode);
  await chmod(path, mode);
}

/** Fails if a file exists. After a failure it removes the files that it has created, so it can be repeated. */
export async function createFiles(files: readonly SetupFile[], user?: ServiceUser): Promise<void> {
  const created: string[] = [];
  for (const { path, text, mode } of files) {
    try {
      await createDirectory(dirname(path));
      await using file = await open(path, "wx", 0o600);
      created.push(path);
      if (user !== undefined && mode === undefined) await file.chown(0, user.gid);
      await file.chmod(mode ?? (user === undefined ? 0o600 : 0o640));
      await file.writeFile(text);
      await file.sync();
      await syncDirectory(dirname(path));
    } catch (cause) {
      for (const one of created) await rm(one);
      throw fileFailure(cause, path);
    }
  }
}

export async function replaceFile(path: string, text: string): Promise<void> {
  await replaceFiles([{ path, text, mode: WORLD_READABLE }]);
}

export async function replaceFiles(files: readonly SetupFile[], user?: ServiceUser): Promise<void> {
  for (const file of files) await stageFile(file, user);
  for (const { path } of files) await commitFile(path);
}

/** Writes the file as `PATH.new`, for `commitFile`. */
export async function stageFile(file: SetupFile, user?: ServiceUser): Promise<void> {
  const path = `${file.path}.new`;
  await withFileFailure(path, rm(path, { force: true }));
  await createFiles([{ ...file, path }], user);
}

export async function commitFile(path: string): Promise<void> {
  await withFileFailure(path, commitStaged(path));
}
