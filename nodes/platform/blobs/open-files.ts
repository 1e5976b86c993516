/**
 * Opens files for reading. Readers of one file share a descriptor. Each still looks the path up, so it never gets a file
 * that has been removed, replaced or changed since an earlier reader opened it.
 */
import { type BigIntStats, constants } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { LRUCache } from "lru-cache";
import type { DescriptorBudget } from "../../../shared/collections/descriptor-budget.ts";
import type { StoredBlob } from "../../ports/blob-store.ts";
import type { OpenFile } from "../../ports/sendable.ts";
import { classifyDiskError, withDiskErrors } from "../files/disk-failure.ts";
import { stampAt, stampOf } from "../files/file-stamp.ts";
import type { FileSender } from "../sendfile/file-sender.ts";
import { unlessMissing } from "../system/system-error.ts";
import type { BufferPool } from "./buffer-pool.ts";
import { SharedFile } from "./shared-file.ts";

const RECENT_VERSIONS_MAX = 256;

type Deps = { readonly descriptors: DescriptorBudget; readonly pool: BufferPool; readonly sender: FileSender };

/** One version of a file. `id` is unique in the process. */
type Version = { readonly id: number; readonly size: number; readonly stamp: string };

/** Not a field, because a node may have a second disk, for the cache of a bucket. */
let lastId = 0;

export class OpenFiles {
  readonly #deps: Deps;
  /** The version of each path that was opened last, while it has a reader. */
  readonly #reading = new Map<string, Version & { readonly file: SharedFile }>();
  /** The IDs of the versions that were opened lately, by stamp and path. */
  readonly #recentIds = new LRUCache<string, number>({ max: RECENT_VERSIONS_MAX });

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  async open(path: string): Promise<StoredBlob | undefined> {
    // This takes one trip to the thread pool, where opening, `fstat` and closing take three.
    const shared = this.#reading.has(path) ? this.#share(path, await stampAt(path)) : undefined;
    if (shared !== undefined) return shared;

    const handle = await openExisting(path, constants.O_RDONLY);
    if (handle === undefined) return undefined;
    const found = await statOrClose(handle);
    const openedMeanwhile = this.#share(path, stampOf(found));
    if (openedMeanwhile === undefined) return this.#add(path, handle, found);
    // The duplicate was never read, so a failure to close it concerns no reader.
    await handle.close().catch(() => undefined);
    return openedMeanwhile;
  }

  #share(path: string, stamp: string | undefined): StoredBlob | undefined {
    const reading = this.#reading.get(path);
    if (reading === undefined || reading.stamp !== stamp) return undefined;
    reading.file.hotVersion = { id: reading.id, size: reading.size };
    return blobOf(reading.file.retain(), reading);
  }

  #add(path: string, handle: FileHandle, found: BigIntStats): StoredBlob {
    const { descriptors, pool, sender } = this.#deps;
    const release = descriptors.take(1);
    const file = new SharedFile(handle, pool, sender, () => {
      if (this.#reading.get(path)?.file === file) this.#reading.delete(path);
      release();
    });
    const [size, stamp] = [Number(found.size), stampOf(found)];
    const recentId = this.#recentIds.get(`${stamp} ${path}`);
    const id = recentId ?? (lastId += 1);
    this.#recentIds.set(`${stamp} ${path}`, id);
    if (recentId !== undefined) file.hotVersion = { id, size };
    this.#reading.set(path, { id, size, stamp, file });
    return blobOf(file.reference, { id, size, stamp });
  }
}

function blobOf(file: OpenFile, { size, stamp }: Version): StoredBlob {
  let isOpen = true;
  const close = async (): Promise<void> => {
    if (!isOpen) return;
    isOpen = false;
    await file.close();
  };
  return { ...file, size, stamp, close };
}

export async function openExisting(path: string, access: number): Promise<FileHandle | undefined> {
  return await withDiskErrors("opening a blob", () => unlessMissing(open(path, access | constants.O_NOFOLLOW)));
}

/** Closes the handle if `stat` fails: Node crashes when it garbage-collects an open handle. */
export async function statOrClose(handle: FileHandle): Promise<BigIntStats> {
  try {
    return await handle.stat({ bigint: true });
  } catch (cause) {
    await handle.close();
    throw classifyDiskError("opening a blob", cause);
  }
}
