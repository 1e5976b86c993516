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
import type { Reserve } from "../../ports/reserve.ts";
import { usingDisk } from "../files/disk-failure.ts";
import { makeFolder, PRIVATE_FILE, syncFolder } from "../files/folders.ts";

const PART_BYTES = RESERVE_BYTES / RESERVE_PARTS;
const WRITE_BYTES = 1024 * 1024;
const FOLDER = "reserve";
const DRAFT = "new";

export class ReserveFiles implements Reserve {
  readonly #root: string;
  readonly #folder: string;
  readonly #held: Set<string>;
  /** Files that a crash has left unfinished. They are removed with the others, or when their names are needed. */
  readonly #unfinished: Set<string>;
  #freeBytes = 0;
  #totalBytes = 0;

  private constructor(root: string, held: Set<string>, unfinished: Set<string>) {
    this.#root = root;
    this.#folder = join(root, FOLDER);
    this.#held = held;
    this.#unfinished = unfinished;
  }

  /**
   * Finds the existing reserve files. It creates and removes none: the data directory is not locked yet, so another
   * process may be using it.
   */
  static async open(root: string): Promise<ReserveFiles> {
    const folder = join(root, FOLDER);
    const held = new Set<string>();
    const unfinished = new Set<string>();
    try {
      await makeFolder(folder);
      for (const name of await readdir(folder)) {
        const isPart = name !== DRAFT && (await stat(join(folder, name))).size === PART_BYTES;
        (isPart ? held : unfinished).add(name);
      }
    } catch {
      // A node works without a reserve. If the disk is full or failing, the next write reports that.
    }
    const reserve = new ReserveFiles(root, held, unfinished);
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

  readonly heldBytes = (): number => this.#held.size * PART_BYTES;

  readonly isWhole = (): boolean => this.#held.size >= RESERVE_PARTS;

  readonly release = async (partsKept = 0): Promise<void> => {
    const names = [...this.#held.values().drop(partsKept), ...this.#unfinished];
    for (const name of names) this.#held.delete(name);
    this.#unfinished.clear();
    for (const name of names) {
      await usingDisk("releasing the reserve", async () => await rm(join(this.#folder, name), { force: true }));
    }
    await this.measure();
  };

  readonly take = async (): Promise<void> => {
    const name = Array.from({ length: RESERVE_PARTS }, (_, index) => `${index}`).find((one) => !this.#held.has(one));
    if (name === undefined) return;
    const draft = join(this.#folder, DRAFT);
    // From here on these names belong to this process.
    this.#unfinished.delete(DRAFT);
    this.#unfinished.delete(name);
    try {
      await usingDisk("the reserve", async () => {
        const flags = constants.O_WRONLY | constants.O_CREAT | constants.O_TRUNC | constants.O_NOFOLLOW;
        const handle = await open(draft, flags, PRIVATE_FILE);
        try {
          await fill(handle);
        } finally {
          await handle.close();
        }
        await rename(draft, join(this.#folder, name));
        await syncFolder(this.#folder);
      });
      this.#held.add(name);
    } catch (cause) {
      await rm(draft, { force: true }).catch(() => undefined);
      throw cause;
    }
  };
}

async function fill(handle: FileHandle): Promise<void> {
  const bytes = randomBytes(WRITE_BYTES);
  for (let at = 0; at < PART_BYTES; at += bytes.length) await handle.writeFile(bytes);
  await handle.datasync();
}
