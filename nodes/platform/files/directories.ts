import { constants, type PathLike } from "node:fs";
import { type FileHandle, mkdir, open, readdir, readFile, rename, stat, unlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";

import { DurabilityError } from "../../../shared/disk-errors.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { codeOf, unlessMissing } from "../system/system-error.ts";
import { classifyOpenError } from "./disk-failure.ts";

const PRIVATE_DIRECTORY = 0o700;
export const PRIVATE_FILE = 0o600;

/**
 * Fsyncs a directory. Until then a rename, a new file or an unlink in it is not durable.
 *
 * @throws {DurabilityError} when the sync fails; {TooManyFilesError} when the directory cannot be opened.
 */
export async function syncDirectory(path: PathLike): Promise<void> {
  await openAndSync(path, constants.O_RDONLY | constants.O_DIRECTORY);
}

type Content = string | Uint8Array | AsyncIterable<Uint8Array>;

type FileAccess = {
  /** `PRIVATE_FILE` by default. The umask applies. */
  readonly mode?: number;
  /** Runs before anything is written, for example to set the owner. */
  readonly prepare?: (file: FileHandle) => Promise<void>;
};

/** Writes a file atomically and durably. It must have one writer at a time. @throws as `stageFile` does. */
export async function writeAtomically(
  directory: string,
  name: string,
  content: Content,
  access?: FileAccess,
): Promise<void> {
  await stageFile(join(directory, name), content, access);
  await commitFile(join(directory, name));
}

/** Writes and syncs `PATH.new`, for `commitFile`. @throws as `syncDirectory` does, and file system errors. */
export async function stageFile(path: string, content: Content, { mode, prepare }: FileAccess = {}): Promise<void> {
  // A leftover must not pass on its owner or mode, and a link must not be followed.
  await unlessMissing(unlink(`${path}.new`));
  const write = async (file: FileHandle): Promise<void> => {
    await prepare?.(file);
    await writeFile(file, content);
  };
  await openAndSync(`${path}.new`, constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL, write, mode);
}

/** Replaces `path` with `PATH.new`, atomically and durably. */
export async function commitFile(path: string): Promise<void> {
  await rename(`${path}.new`, path);
  await syncDirectory(dirname(path));
}

async function openAndSync(
  path: PathLike,
  flags: number,
  change?: (file: FileHandle) => Promise<void>,
  mode = PRIVATE_FILE,
): Promise<void> {
  const file = await open(path, flags, mode).catch((cause: unknown) => {
    throw classifyOpenError(cause);
  });
  try {
    await change?.(file);
    await file.sync().catch((cause: unknown) => {
      throw new DurabilityError(`cannot sync ${path.toString()}: ${messageOf(cause)}`, { cause });
    });
  } finally {
    await file.close();
  }
}

export async function readIfExists(path: string): Promise<Buffer | undefined> {
  return await unlessMissing(readFile(path));
}

/** Lists a directory; `undefined` when there is none. */
export async function listIfExists(directory: string): Promise<readonly string[] | undefined> {
  return await unlessMissing(readdir(directory));
}

/** Creates `path` and its missing parents, durably and with mode 0700. @returns whether `path` is new. */
export async function makeDurableDirectory(path: string): Promise<boolean> {
  const created = await makeDirectories(path, PRIVATE_DIRECTORY);
  if (created === undefined) return false;
  // Sync the parent of each new directory.
  for (let child = path; child !== dirname(created); child = dirname(child)) await syncDirectory(dirname(child));
  return true;
}

/**
 * Creates `path`, whose parent exists, readable by its owner alone. It is not durable before the parent is synced.
 * @returns whether it is new.
 */
export async function makeDirectory(path: PathLike): Promise<boolean> {
  try {
    await mkdir(path, { mode: PRIVATE_DIRECTORY });
    return true;
  } catch (error) {
    if (codeOf(error) === "EEXIST") return false;
    throw error;
  }
}

/**
 * Creates `path` and its missing parents. Node's `recursive` option loops forever on a file system that fails every
 * `mkdir` with ENOENT, as /proc does.
 * @returns the highest directory that was created; `undefined` when `path` existed.
 */
export async function makeDirectories(path: string, mode?: number): Promise<string | undefined> {
  try {
    return await makeIfMissing(path, mode);
  } catch (cause) {
    if (codeOf(cause) !== "ENOENT" || dirname(path) === path) throw cause;
  }
  const firstCreated = await makeDirectories(dirname(path), mode);
  const created = await makeIfMissing(path, mode);
  return firstCreated ?? created;
}

/** @returns `path`; `undefined` when the directory existed. */
async function makeIfMissing(path: string, mode?: number): Promise<string | undefined> {
  try {
    await mkdir(path, { mode });
    return path;
  } catch (cause) {
    if (codeOf(cause) === "EEXIST" && (await stat(path)).isDirectory()) return undefined;
    throw cause;
  }
}
