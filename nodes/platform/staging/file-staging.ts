/**
 * Bytes that are being received, as a file. `received-bytes.ts` writes them; here it is about their name, their
 * durability and their end. They are synced in parts as they come, because a disk that begins to write at the end of an
 * upload has wasted all the time before.
 *
 * A commit has an order that no power cut can turn against us: the bytes are synced, the folder is made and synced, the
 * name is put in place, and the name is synced. It replaces a file that had the name, because the new bytes were hashed
 * and the old ones may be corrupt.
 */

import { rename, rm } from "node:fs/promises";
import { OneAtATime } from "../../../shared/collections/one-at-a-time.ts";
import { DurabilityError } from "../../../shared/disk-errors.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import type { Digest, DigestAlgorithm } from "../../../shared/oci/digest.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { Sendable } from "../../ports/sendable.ts";
import type { Staging, StagingName } from "../../ports/staging.ts";
import { isCacheName } from "../../storage/blobs/staging-names.ts";
import type { BlobFolders } from "../blobs/blob-folders.ts";
import type { Incoming, SharedFile } from "../blobs/shared-file.ts";
import { usingDisk } from "../files/disk-failure.ts";
import { syncFolder } from "../files/folders.ts";
import { ReceivedBytes, type ReceivedBytesDeps } from "./received-bytes.ts";

/**
 * Bytes after which an upload is synced while the rest is still coming in, so that its end does not wait for a sync of
 * everything.
 */
export const UPLOAD_SYNC_BYTES = 8 * 1024 * 1024;
/**
 * Bytes that may come in during one such sync. Without a limit, each sync on a disk that is slower than the network takes
 * longer than the last. Every other sync waits behind it, until commits stall and the node turns red.
 */
export const UNSYNCED_BYTES_MAX = 64 * 1024 * 1024;

export type FileStagingDeps = ReceivedBytesDeps & { readonly folders: BlobFolders; readonly onEnd: () => void };

/** `broken`: syncing failed, and the staging can only be given up. */
type State = "open" | "broken" | "ended";

export class FileStaging implements Staging {
  readonly name: StagingName;
  readonly #folders: BlobFolders;
  readonly #file: SharedFile;
  readonly #onEnd: () => void;
  readonly #turns = new OneAtATime();
  readonly #received: ReceivedBytes;
  readonly #incoming: Incoming = {
    copyRecent: (target, at) => this.#received.copyRecent(target, at),
    reach: async (end) => await usingDisk("a blob", async () => await this.#received.reach(end)),
  };
  #size: number;
  #state: State = "open";
  /** Number of bytes written since the last sync was begun. */
  #unsyncedBytes = 0;
  #syncing: Promise<void> | undefined;
  #syncFailure: DurabilityError | undefined;
  /** Whether the file may be longer than the size, by what a failure or an earlier process has left. */
  #mayBeLonger: boolean;

  /** `file` holds `size` bytes already. `onEnd` is called once, when the name is free again. */
  constructor(name: StagingName, file: SharedFile, deps: FileStagingDeps, size: number) {
    this.name = name;
    this.#file = file;
    this.#folders = deps.folders;
    this.#onEnd = deps.onEnd;
    this.#size = size;
    this.#mayBeLonger = size > 0;
    this.#received = new ReceivedBytes(file.handle, size, deps, { onWritten: (bytes) => this.#written(bytes) });
  }

  size(): number {
    return this.#size;
  }

  async append(bytes: Uint8Array): Promise<void> {
    // Nearly every chunk of a large blob is only copied, and waiting for a turn would cost more than that.
    const isFree = this.#state === "open" && this.#turns.pending === 0 && !this.#isAheadOfDisk;
    if (isFree && this.#received.addAtOnce(bytes)) this.#size = this.#received.size;
    else await this.#onBytes(async () => await this.#addInPace(bytes));
  }

  async settle(): Promise<void> {
    await this.#onBytes(async () => {
      await this.#received.settle();
      if (this.#syncFailure !== undefined) throw this.#syncFailure;
    });
  }

  async truncate(size: number): Promise<void> {
    await this.#turn(async () => {
      invariant(size >= 0 && size <= this.#size, "bytes are cut back to what there is");
      await this.#received.cut(size);
      this.#size = size;
      await usingDisk("truncating an upload", async () => await this.#file.handle.truncate(size));
    });
  }

  async digest(algorithm: DigestAlgorithm): Promise<Digest> {
    return await this.#onBytes(async () => await this.#received.digest(algorithm));
  }

  /** Readers that have started go on after the staging has ended; none can start then. */
  async *read(span: ByteSpan): AsyncGenerator<Uint8Array, void> {
    this.#expectOpen();
    invariant(span.end <= this.#size, "what is read has been written");
    yield* this.#file.read(span, this.#incoming);
  }

  async fileUpTo(end: number): Promise<Sendable | undefined> {
    try {
      if (this.#state === "open") await this.#received.reach(end);
    } catch {
      // The writer learns of a failed write by its next call.
      return undefined;
    }
    return { sendTo: (span, outlet) => (this.#state === "open" ? this.#file.sendTo(span, outlet) : undefined) };
  }

  async commit(digest: Digest): Promise<void> {
    await this.#turn(async () => {
      try {
        await usingDisk("a blob", async () => await this.#received.settle());
        await this.#syncBytes();
        await usingDisk("the name of a blob", async () => {
          await this.#folders.prepare(digest);
          await this.#takeName(digest);
          // Also if the name existed: it may be in the cache alone, from a process that ended before it synced.
          await syncFolder(this.#folders.folderOf(digest));
        });
      } catch (cause) {
        // Syncing is never tried again, because a second attempt would succeed and mean nothing.
        if (cause instanceof DurabilityError) this.#state = "broken";
        throw cause;
      }
      await this.#end();
    });
  }

  async discard(): Promise<void> {
    await this.#turns.run(async () => {
      if (this.#state === "ended") return;
      await this.#received.close();
      const path = this.#folders.stagingPath(this.name);
      try {
        await usingDisk("discarding an upload", async () => await rm(path, { force: true }));
      } finally {
        await this.#end();
      }
    });
  }

  async close(): Promise<void> {
    await this.#turns.run(async () => {
      if (this.#state === "ended") return;
      try {
        if (this.#state === "open") await this.#received.settle();
      } finally {
        await this.#end();
      }
    });
  }

  async #turn<T>(task: () => Promise<T>): Promise<T> {
    return await this.#turns.run(async () => {
      this.#expectOpen();
      return await task();
    });
  }

  #expectOpen(): void {
    if (this.#state !== "open") throw new Error(`the staging ${this.name} is ${this.#state}`);
  }

  /** Runs `task` in a turn. The error of a write, perhaps from an earlier turn, becomes one of this port's errors. */
  async #onBytes<T>(task: () => Promise<T>): Promise<T> {
    return await this.#turn(async () => {
      try {
        return await usingDisk("a blob", task);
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

  async #addInPace(bytes: Uint8Array): Promise<void> {
    if (this.#isAheadOfDisk) await this.#syncing;
    await this.#received.add(bytes);
  }

  #written(bytes: number): void {
    // A copy in the disk cache ends with the process, so it never has to be durable.
    if (!isCacheName(this.name)) this.#unsyncedBytes += bytes;
    if (this.#unsyncedBytes < UPLOAD_SYNC_BYTES || this.#syncing !== undefined) return;
    this.#unsyncedBytes = 0;
    this.#syncing = this.#sync().finally(() => {
      this.#syncing = undefined;
    });
  }

  /** Never rejects. The first failure is kept: the system reports it once, and a later success means nothing. */
  async #sync(): Promise<void> {
    try {
      await this.#file.handle.datasync();
    } catch (cause) {
      this.#syncFailure ??= new DurabilityError(`cannot sync the bytes of ${this.name}: ${messageOf(cause)}`, {
        cause,
      });
      // The next process must not continue this file: its sync would succeed, and mean nothing. If the file can't be
      // removed, there is nothing more to report: the disk is known to fail.
      await rm(this.#folders.stagingPath(this.name), { force: true }).catch(() => undefined);
    }
  }

  async #syncBytes(): Promise<void> {
    await this.#syncing;
    if (this.#mayBeLonger) {
      const { size } = await this.#file.handle.stat();
      invariant(size >= this.#size, "a file holds what was written to it");
      if (size > this.#size) {
        await usingDisk("the length of a blob", async () => await this.#file.handle.truncate(this.#size));
      }
    }
    await this.#sync();
    if (this.#syncFailure !== undefined) throw this.#syncFailure;
  }

  async #takeName(digest: Digest): Promise<void> {
    await rename(this.#folders.stagingPath(this.name), this.#folders.blobPath(digest));
  }

  async #end(): Promise<void> {
    await this.#received.close();
    await this.#syncing;
    this.#state = "ended";
    this.#onEnd();
    // Some file systems report a failed write only here.
    await usingDisk("closing a blob", async () => await this.#file.release());
  }
}
