/**
 * Disk space reserved as ballast files, `reserve/0`, `reserve/1` and so on, which are deleted when the disk is full.
 * There are several, because a disk may also run out of inodes. They hold synced random bytes, because a sparse file
 * takes no space, nor do zeros on a compressing file system. `fallocate` would be better, but Node does not expose it.
 */
import { randomBytes } from "node:crypto";
import { constants } from "node:fs";
import { type FileHandle, open, readdir, rename, rm, stat, statfs } from "node:fs/promises";
import { join } from "node:path";

import { FREE_FILES_MIN, RESERVE_BYTES, RESERVE_PARTS } from "../../../shared/limits.ts";
import type { DiskReserve } from "../../ports/reserve.ts";
import { makeDirectory, PRIVATE_FILE, syncDirectory } from "../files/directories.ts";
import { withDiskErrors } from "../files/disk-failure.ts";

const BALLAST_FILE_BYTES = RESERVE_BYTES / RESERVE_PARTS;
const WRITE_BYTES = 1024 * 1024;
const DIRECTORY = "reserve";
const TEMPORARY_NAME = "new";

export class ReserveFiles implements DiskReserve {
  readonly #root: string;
  readonly #directory: string;
  readonly #files: Set<string>;
  /** Files that a crash has left unfinished. They are removed with the others, or when their names are needed. */
  readonly #unfinished: Set<string>;
  #freeBytes = 0;
  #totalBytes = 0;

  private constructor(root: string, ballastFiles: Set<string>, unfinished: Set<string>) {
    this.#root = root;
    this.#directory = join(root, DIRECTORY);
    this.#files = ballastFiles;
    this.#unfinished = unfinished;
  }

  /**
   * Finds the existing reserve files. It creates and removes none: the data directory is not locked yet, so another
   * process may be using it.
   */
  static async open(root: string): Promise<ReserveFiles> {
    const directory = join(root, DIRECTORY);
    const ballastFiles = new Set<string>();
    const unfinished = new Set<string>();
    try {
      await makeDirectory(directory);
      for (const name of await readdir(directory)) {
        const isComplete = name !== TEMPORARY_NAME && (await stat(join(directory, name))).size === BALLAST_FILE_BYTES;
        (isComplete ? ballastFiles : unfinished).add(name);
      }
    } catch {
      // A node works without a reserve. If the disk is full or failing, the next write reports that.
    }
    const reserve = new ReserveFiles(root, ballastFiles, unfinished);
    await reserve.measure();
    return reserve;
  }

  readonly measure = async (): Promise<void> => {
    const { bavail, blocks, frsize, files, ffree } = await statfs(this.#root);
    // File systems that create inodes on demand report a total of none.
    this.#freeBytes = files > 0 && ffree < FREE_FILES_MIN ? 0 : bavail * frsize;
    this.#totalBytes = blocks * frsize;
  };

  readonly freeBytes = (): number => this.#freeBytes;

  readonly totalBytes = (): number => this.#totalBytes;

  readonly heldBytes = (): number => this.#files.size * BALLAST_FILE_BYTES;

  readonly isFullyAllocated = (): boolean => this.#files.size >= RESERVE_PARTS;

  readonly release = async (partsKept = 0): Promise<void> => {
    const names = [...this.#files.values().drop(partsKept), ...this.#unfinished];
    for (const name of names) this.#files.delete(name);
    this.#unfinished.clear();
    for (const name of names) {
      await withDiskErrors("releasing the reserve", () => rm(join(this.#directory, name), { force: true }));
    }
    await this.measure();
  };

  readonly take = async (): Promise<void> => {
    const name = Array.from({ length: RESERVE_PARTS }, (_, index) => `${index}`).find((id) => !this.#files.has(id));
    if (name === undefined) return;
    const temporary = join(this.#directory, TEMPORARY_NAME);
    // This process now reuses these two file names, so they no longer count as leftovers of a crash.
    this.#unfinished.delete(TEMPORARY_NAME);
    this.#unfinished.delete(name);
    try {
      await withDiskErrors("the reserve", async () => {
        const flags = constants.O_WRONLY | constants.O_CREAT | constants.O_TRUNC | constants.O_NOFOLLOW;
        const handle = await open(temporary, flags, PRIVATE_FILE);
        try {
          await fill(handle);
        } finally {
          await handle.close();
        }
        await rename(temporary, join(this.#directory, name));
        await syncDirectory(this.#directory);
      });
      this.#files.add(name);
    } catch (cause) {
      await rm(temporary, { force: true }).catch(() => undefined);
      throw cause;
    }
  };
}

async function fill(handle: FileHandle): Promise<void> {
  const bytes = randomBytes(WRITE_BYTES);
  for (let at = 0; at < BALLAST_FILE_BYTES; at += bytes.length) await handle.writeFile(bytes);
  await handle.datasync();
}
