/** The disk port on a directory of the local file system. `blob-directories.ts` describes the layout of the files. */
import { type BigIntStats, constants, type Stats } from "node:fs";
import { type FileHandle, lstat, open, readdir, rename, rm, statfs } from "node:fs/promises";
import { join } from "node:path";
import { invariant } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { StoredBlob } from "../../ports/blob-store.ts";
import type { Disk } from "../../ports/disk.ts";
import type { Reserve } from "../../ports/reserve.ts";
import type { StagedEntry, Staging, StagingName } from "../../ports/staging.ts";
import { BlobFolders, isStagingName } from "../blobs/blob-folders.ts";
import { BufferPool } from "../blobs/buffer-pool.ts";
import { ReserveFiles } from "../blobs/reserve-files.ts";
import { SharedFile } from "../blobs/shared-file.ts";
import { failureOf, usingDisk } from "../files/disk-failure.ts";
import { stampAt, stampOf } from "../files/file-stamp.ts";
import { PRIVATE_FILE, syncFolder } from "../files/folders.ts";
import { FileSender } from "../sendfile/file-sender.ts";
import { FileStaging } from "../staging/file-staging.ts";
import { SlotPool } from "../staging/slot-pool.ts";
import { WriteLanes } from "../staging/write-lanes.ts";
import { codeOf, unlessMissing } from "../system/system-error.ts";

export class FileDisk implements Disk {
  readonly isRemote = false;
  readonly reserve: Reserve;
  readonly #folders: BlobFolders;
  readonly #pool = new BufferPool();
  readonly #slots = new SlotPool();
  readonly #lanes = new WriteLanes();
  readonly #sender = new FileSender();
  /** Open staging files. Each has one writer, because a writer tracks the file's size in memory. */
  readonly #openNames = new Set<StagingName>();

  private constructor(folders: BlobFolders, reserve: Reserve) {
    this.#folders = folders;
    this.reserve = reserve;
  }

  /** Creates what is missing below `root`. The caller holds the lock of the data directory. */
  static async open(root: string, reserve?: Reserve): Promise<FileDisk> {
    return new FileDisk(await BlobFolders.open(root), reserve ?? (await ReserveFiles.open(root)));
  }

  readonly stage = async (name: StagingName): Promise<Staging> => {
    const path = this.#folders.stagingPath(name);
    const flags = constants.O_RDWR | constants.O_CREAT | constants.O_EXCL | constants.O_NOFOLLOW;
    const handle = await usingDisk("a new upload", async () => await open(path, flags, PRIVATE_FILE));
    return this.#stagingOf(name, handle, 0);
  };

  readonly resume = async (name: StagingName): Promise<Staging | undefined> => {
    invariant(!this.#openNames.has(name), "what is being staged has one writer");
    const path = this.#folders.stagingPath(name);
    const handle = await usingDisk("an upload", async () => await openExisting(path, constants.O_RDWR));
    if (handle === undefined) return undefined;
    const { size } = await statOrClose(handle);
    return this.#stagingOf(name, handle, Number(size));
  };

  readonly rename = async (from: StagingName, to: StagingName): Promise<void> => {
    invariant(!this.#openNames.has(from) && !this.#openNames.has(to), "only closed bytes are renamed");
    const paths = [this.#folders.stagingPath(from), this.#folders.stagingPath(to)] as const;
    await usingDisk("renaming staged bytes", async () => await rename(...paths));
  };

  readonly staged = async (): Promise<readonly StagedEntry[]> => {
    const entries: StagedEntry[] = [];
    const names = await usingDisk("listing uploads", async () => await readdir(this.#folders.staging));
    for (const name of names.toSorted()) {
      const found = isStagingName(name) ? await statExisting(join(this.#folders.staging, name)) : undefined;
      if (found?.isFile() === true) entries.push({ name, size: found.size });
    }
    return entries;
  };

  readonly put = async (digest: Digest, staging: Staging): Promise<void> => await staging.commit(digest);

  readonly open = async (digest: Digest): Promise<StoredBlob | undefined> =>
    await this.#openFile(this.#folders.blobPath(digest));

  /** Opens a staging file for reading like a blob. Its pending writes must have finished. */
  readonly openStaged = async (name: StagingName): Promise<StoredBlob | undefined> =>
    await this.#openFile(this.#folders.stagingPath(name));

  readonly removeStaged = async (name: StagingName): Promise<void> =>
    await rm(this.#folders.stagingPath(name), { force: true });

  readonly stamp = async (digest: Digest): Promise<string | undefined> => await stampAt(this.#folders.blobPath(digest));

  readonly blobs = (): AsyncIterable<Digest> => this.#folders.blobs();

  readonly quarantine = async (digest: Digest): Promise<void> => {
    const [from, to] = [this.#folders.blobPath(digest), this.#folders.quarantinePath(digest)];
    try {
      await usingDisk("quarantining a blob", async () => await rename(from, to));
    } catch (error) {
      if (codeOf(error) === "ENOENT") return;
      throw error;
    }
    await syncFolder(this.#folders.quarantine);
    await syncFolder(this.#folders.folderOf(digest));
  };

  readonly release = async (digest: Digest): Promise<void> => {
    const path = this.#folders.quarantinePath(digest);
    await usingDisk("removing a quarantined blob", async () => await rm(path, { force: true }));
  };

  readonly stat = async (digest: Digest): Promise<number | undefined> => {
    const found = await statExisting(this.#folders.blobPath(digest));
    if (found === undefined) return undefined;
    await this.#folders.prepare(digest);
    await syncFolder(this.#folders.folderOf(digest));
    return found.size;
  };

  readonly remove = async (digest: Digest): Promise<void> => {
    await usingDisk("removing a blob", async () => {
      await rm(this.#folders.blobPath(digest), { force: true });
      await unlessMissing(syncFolder(this.#folders.folderOf(digest)));
    });
  };

  /** Frees pooled buffers and idle worker threads. Called when the node has been idle for a while. */
  dropSpareBuffers(): void {
    this.#pool.dropSpares();
    this.#sender.rest();
    if (this.#lanes.rest()) this.#slots.dropSpares();
  }

  /** Stops the worker threads. All staging files must be closed. */
  async close(): Promise<void> {
    await Promise.all([this.#lanes.stop(), this.#sender.stop()]);
  }

  readonly freeBytes = async (): Promise<number> => {
    const { bavail, frsize } = await usingDisk("asking for room", async () => await statfs(this.#folders.staging));
    return bavail * frsize;
  };

  async #openFile(path: string): Promise<StoredBlob | undefined> {
    const handle = await openExisting(path, constants.O_RDONLY);
    if (handle === undefined) return undefined;
    const found = await statOrClose(handle);
    const file = new SharedFile(handle, this.#pool, this.#sender);
    let isOpen = true;
    const close = async (): Promise<void> => {
      if (!isOpen) return;
      isOpen = false;
      await file.release();
    };
    return {
      size: Number(found.size),
      stamp: stampOf(found),
      read: (span) => file.read(span),
      sendTo: (span, outlet) => file.sendTo(span, outlet),
      close,
    };
  }

  #stagingOf(name: StagingName, handle: FileHandle, size: number): Staging {
    this.#openNames.add(name);
    const onEnd = (): void => void this.#openNames.delete(name);
    const deps = { folders: this.#folders, slots: this.#slots, lanes: this.#lanes, onEnd };
    return new FileStaging(name, new SharedFile(handle, this.#pool, this.#sender), deps, size);
  }
}

async function openExisting(path: string, access: number): Promise<FileHandle | undefined> {
  return await usingDisk("opening a blob", async () => await unlessMissing(open(path, access | constants.O_NOFOLLOW)));
}

/** Closes the handle if `stat` fails: Node crashes when it garbage-collects an open handle. */
async function statOrClose(handle: FileHandle): Promise<BigIntStats> {
  try {
    return await handle.stat({ bigint: true });
  } catch (cause) {
    await handle.close();
    throw failureOf("opening a blob", cause);
  }
}

async function statExisting(path: string): Promise<Stats | undefined> {
  return await usingDisk("looking for a blob", async () => await unlessMissing(lstat(path)));
}
