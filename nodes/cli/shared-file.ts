/** Writes files that other commands may read or write at the same time. */
import { randomUUID } from "node:crypto";
import { type FileHandle, open, rename, rm } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { codeOf } from "../platform/system/system-error.ts";
import { CliError, EXIT } from "./terminal/cli-error.ts";

/** The lock of a process that was killed is taken over after this time. */
const LOCK_STALE_MS = 20_000;
const LOCK_POLL_MS = 20;

export function tempPathOf(path: string): string {
  return `${path}.${randomUUID().slice(0, 8)}.partial`;
}

/** Replaces a file atomically. Unlike `writeAtomically`, it allows concurrent writers, and does not wait for the disk. */
export async function replaceFile(
  path: string,
  content: string | Uint8Array | ((file: FileHandle) => Promise<void>),
  mode = 0o644,
): Promise<void> {
  const tempPath = tempPathOf(path);
  try {
    {
      await using file = await open(tempPath, "wx", mode);
      await (typeof content === "function" ? content(file) : file.writeFile(content));
    }
    await rename(tempPath, path);
  } catch (cause) {
    await rm(tempPath, { force: true });
    throw cause;
  }
}

/** Runs `update` while holding `PATH.lock`. The file itself need not exist. */
export async function withFileLock(path: string, update: () => Promise<void>): Promise<void> {
  const release = await acquire(path);
  try {
    await update();
  } finally {
    await release();
  }
}

/** Polls for the lock, because the library would also retry permanent errors, such as a read-only directory. */
async function acquire(path: string): Promise<() => Promise<void>> {
  const { lock } = await import("proper-lockfile");
  for (let waitedMs = 0; waitedMs < 2 * LOCK_STALE_MS; waitedMs += LOCK_POLL_MS) {
    try {
      return await lock(path, { realpath: false, stale: LOCK_STALE_MS });
    } catch (cause) {
      if (codeOf(cause) !== "ELOCKED") throw cause;
      await sleep(LOCK_POLL_MS);
    }
  }
  throw new CliError({
    exitCode: EXIT.conflict,
    what: "another process keeps the file locked",
    where: path,
    hint: "try again when it has ended",
  });
}
