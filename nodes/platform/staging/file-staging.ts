/**
 * The staging file of an incoming blob: its syncs, commit and removal. `staging-writer.ts` does the writing. The file
 * is synced periodically, so that the disk works during the upload and not only at its end.
 *
 * A commit is crash-safe: sync the file, create and sync its target directory, rename the file, and sync the directory.
 * The rename replaces any existing file, because the new bytes were just verified and the old ones may be corrupt.
 */

import { rename, rm } from "node:fs/promises";
import { Mutex } from "../../../shared/collections/mutex.ts";
import { DurabilityError } from "../../../shared/disk-errors.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import type { Digest, DigestAlgorithm } from "../../../shared/oci/digest.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { OpenFile, Sendable } from "../../ports/sendable.ts";
import type { Staging, StagingName } from "../../ports/staging.ts";
import { isCacheName } from "../../storage/blobs/staging-names.ts";
import type { BlobDirectories } from "../blobs/blob-directories.ts";
import type { Incoming, SharedFile } from "../blobs/shared-file.ts";
import { syncDirectory } from "../files/directories.ts";
import { withDiskErrors } from "../files/disk-failure.ts";
import { type ReceivedBytesDeps, StagingWriter } from "./staging-writer.ts";

/** A background sync starts after this many bytes, which keeps the final sync short. */
export const UPLOAD_SYNC_BYTES = 8 * 1024 * 1024;
/**
 * Backpressure limit on the bytes written during one background sync. Without it, each sync on a disk slower than the
 * network takes longer than the last, and delays all others until commits stall and health checks fail.
 */
export const UNSYNCED_BYTES_MAX = 64 * 1024 * 1024;

export type FileStagingDeps = ReceivedBytesDeps & { readonly directories: BlobDirectories; readonly onEnd: () => void };

/** `broken`: a sync has failed, and the file can only be discarded. */
type State = "open" | "broken" | "ended";

export class FileStaging implements Staging {
  readonly name: StagingName;
  readonly #directories: BlobDirectories;
  readonly #file: SharedFile;
  readonly #onEnd: () => void;
  readonly #mutex = new Mutex();
  readonly #received: StagingWriter;
  readonly #incoming: Incoming = {
    copyRecent: (target, at) => this.#received.copyRecent(target, at),
    waitUntilWritten: async (end) => await withDiskErrors("a blob", () => this.#received.waitUntilWritten(end)),
  };
  #size: number;
  #state: State = "open";
  /** Number of bytes written since the last sync was begun. */
  #unsyncedBytes = 0;
  #syncing: Promise<void> | undefined;
  #syncFailure: DurabilityError | undefined;
  /** Whether a failed write or an earlier process may have left bytes beyond `#size` in the file. */
  #mayBeLonger: boolean;

  /** `size` is the file's current length. `onEnd` is called once, after a commit, discard or close. */
  constructor(name: StagingName, file: SharedFile, deps: FileStagingDeps, size: number) {
    this.name = name;
    this.#file = file;
    this.#directories = deps.directories;
    this.#onEnd = deps.onEnd;
    this.#size = size;
    this.#mayBeLonger = size > 0;
    this.#received = new StagingWriter(file.handle, size, deps, { onWritten: (bytes) => this.#onWritten(bytes) });
  }

  size(): number {
    return this.#size;
  }

  async append(bytes: Uint8Array): Promise<void> {
    // Fast path: most chunks are only copied into a buffer, which costs less than taking the mutex.
    const isFree = this.#state === "open" && this.#mutex.pending === 0 && !this.#isAheadOfDisk;
    if (isFree && this.#received.tryAdd(bytes)) this.#size = this.#received.size;
    else await this.#withWriteErrors(async () => await this.#addWithBackpressure(bytes));
  }

  async settle(): Promise<void> {
    await this.#withWriteErrors(async () => {
      await this.#received.settle();
      if (this.#syncFailure !== undefined) throw this.#syncFailure;
    });
  }

  async truncate(size: number): Promise<void> {
    await this.#withLock(async () => {
      invariant(size >= 0 && size <= this.#size, "bytes are cut back to what there is");
      await this.#received.truncate(size);
      this.#size = size;
      await withDiskErrors("truncating an upload", () => this.#file.handle.truncate(size));
    });
  }

  async digest(algorithm: DigestAlgorithm): Promise<Digest> {
    return await this.#withWriteErrors(async () => await this.#received.digest(algorithm));
  }

  /** Reads in progress continue after a commit, discard or close; new ones throw. */
  async *read(span: ByteSpan): AsyncGenerator<Uint8Array, void> {
    this.#expectOpen();
    invariant(span.end <= this.#size, "what is read has been written");
    yield* this.#file.read(span, this.#incoming);
  }

  async fileUpTo(end: number): Promise<Sendable | undefined> {
    try {
      if (this.#state === "open") await this.#received.waitUntilWritten(end);
    } catch {
      // The write error is thrown to the writer on its next call.
      return undefined;
    }
    return { sendTo: (span, outlet) => (this.#state === "open" ? this.#file.sendTo(span, outlet) : undefined) };
  }

  async retain(): Promise<OpenFile | undefined> {
    // Not under the mutex, which a commit holds while it syncs.
    if (this.#state !== "open") return undefined;
    const file = this.#file.retain();
    if ((await this.fileUpTo(this.#size)) !== undefined) return file;
    // The writer reports the failed write.
    await file.close().catch(() => undefined);
    return undefined;
  }

  async commit(digest: Digest): Promise<void> {
    await this.#withLock(async () => {
      try {
        await withDiskErrors("a blob", () => this.#received.settle());
        await this.#syncBytes();
        await withDiskErrors("the name of a blob", async () => {
          await this.#directories.prepare(digest);
          await this.#renameToBlob(digest);
          // Even if the blob existed: a crashed process may have left its directory entry unsynced.
          await syncDirectory(this.#directories.directoryOf(digest));
        });
      } catch (cause) {
        // A failed fsync is never retried: the retry would succeed although the data is lost.
        if (cause instanceof DurabilityError) this.#state = "broken";
        throw cause;
      }
      await this.#end();
    });
  }

  async discard(): Promise<void> {
    await this.#mutex.run(async () => {
      if (this.#state === "ended") return;
      await this.#received.close();
      const path = this.#directories.stagingPath(this.name);
      try {
        await withDiskErrors("discarding an upload", () => rm(path, { force: true }));
      } finally {
        await this.#end();
      }
    });
  }

  async close(): Promise<void> {
    await this.#mutex.run(async () => {
      if (this.#state === "ended") return;
      try {
        if (this.#state === "open") await this.#received.settle();
      } finally {
        await this.#end();
      }
    });
  }

  async #withLock<T>(task: () => Promise<T>): Promise<T> {
    return await this.#mutex.run(async () => {
      this.#expectOpen();
      return await task();
    });
  }

  #expectOpen(): void {
    if (this.#state !== "open") throw new Error(`the staging ${this.name} is ${this.#state}`);
  }

  /** Runs `task` under the mutex, and classifies disk errors, which may come from an earlier background write. */
  async #withWriteErrors<T>(task: () => Promise<T>): Promise<T> {
    return await this.#withLock(async () => {
      try {
        return await withDiskErrors("a blob", task);
      } catch (cause) {
        this.#mayBeLonger = true;
        throw cause;
      } finally {
        this.#size = this.#received.size;
      }
    });
  }

  get #isAheadOfDisk(): boolean {
    return this.#unsyncedBytes >= UNSYNCED_BYTES_MAX;
  }

  async #addWithBackpressure(bytes: Uint8Array): Promise<void> {
    if (this.#isAheadOfDisk) await this.#syncing;
    await this.#received.add(bytes);
  }

  #onWritten(bytes: number): void {
    // Disk cache files do not survive a restart, so they need no sync.
    if (!isCacheName(this.name)) this.#unsyncedBytes += bytes;
    if (this.#unsyncedBytes < UPLOAD_SYNC_BYTES || this.#syncing !== undefined) return;
    this.#unsyncedBytes = 0;
    this.#syncing = this.#sync().finally(() => {
      this.#syncing = undefined;
    });
  }

  /** Never rejects. Keeps the first failure, because the kernel reports a writeback error only once. */
  async #sync(): Promise<void> {
    try {
      await this.#file.handle.datasync();
    } catch (cause) {
      this.#syncFailure ??= new DurabilityError(`cannot sync the bytes of ${this.name}: ${messageOf(cause)}`, {
        cause,
      });
      // Remove the file, so that the next process cannot resume it: its sync would succeed despite the lost data. A
      // failure to remove it is not reported, because the disk is already known to be failing.
      await rm(this.#directories.stagingPath(this.name), { force: true }).catch(() => undefined);
    }
  }

  async #syncBytes(): Promise<void> {
    await this.#syncing;
    if (this.#mayBeLonger) {
      const { size } = await this.#file.handle.stat();
      invariant(size >= this.#size, "a file holds what was written to it");
      if (size > this.#size) {
        await withDiskErrors("the length of a blob", () => this.#file.handle.truncate(this.#size));
      }
    }
    await this.#sync();
    if (this.#syncFailure !== undefined) throw this.#syncFailure;
  }

  async #renameToBlob(digest: Digest): Promise<void> {
    await rename(this.#directories.stagingPath(this.name), this.#directories.blobPath(digest));
  }

  async #end(): Promise<void> {
    await this.#received.close();
    await this.#syncing;
    this.#state = "ended";
    this.#onEnd();
    // Some file systems report a failed write only here.
    await withDiskErrors("closing a blob", () => this.#file.release());
  }
}
