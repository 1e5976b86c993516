/**
 * Keeps the bytes of interrupted blob transfers, so that the next attempt resumes, also after a restart. They are
 * staged under a name derived from the digest. Nothing here is synced: the digest is verified at the end.
 */
import { PACED_BYTES_MIN } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { StagedEntry, StagingArea, StagingName } from "../../ports/staging.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Timer, Timers } from "../../ports/timers.ts";
import type { SizedBlob } from "../images/repository-graph.ts";
import type { Blobs } from "./blobs.ts";
import type { IncomingBytes } from "./incoming-bytes.ts";
import type { SpacePriority } from "./reservation.ts";
import { isPartialName, isStreamedName, partialName } from "./staging-names.ts";

/** Downloads of smaller blobs restart from the beginning. */
const RESUMABLE_BYTES_MIN = 1024 * 1024;
const IDLE_FILES_MAX = 64;
/** Shorter than that of other partial blobs, because a purge cannot find a file without a digest. */
const STREAMED_TTL_MS = 60 * 60 * 1000;
export const PARTIAL_TTL_MS = 6 * 60 * 60 * 1000;
const PARTIAL_TTL_MS_MAX = 7 * 24 * 60 * 60 * 1000;

/** A large file is kept for as long as it would take to fetch again at 1 MiB/s, even if its region becomes `never`. */
export function partialTtlMs(bytes: number): number {
  return Math.min(Math.max(PARTIAL_TTL_MS, Math.ceil((bytes / 2 ** 20) * 1000)), PARTIAL_TTL_MS_MAX);
}

export type PartialBlobsDeps = {
  readonly disk: StagingArea;
  readonly blobs: Pick<Blobs, "space" | "stage" | "newStaging" | "resumeStaging" | "handleDiskError">;
  readonly timers: Timers;
  readonly telemetry: Pick<Telemetry, "log">;
};

export type PartialFile = SizedBlob & {
  /** With this, the file resumes only from bytes that this upstream has sent. */
  readonly upstream?: string | undefined;
  /** Whether the file starts empty, and is not kept after an interruption. */
  readonly isFresh?: boolean;
};

export class PartialBlobs {
  /** Returns the digest of the blob that begins with a file of `stageStream`, if that is known by now. */
  identifyStream: (file: StagedEntry) => Promise<Digest | undefined> = async () => undefined;
  readonly #deps: PartialBlobsDeps;
  readonly #inUse = new Set<StagingName>();
  readonly #idle = new Map<StagingName, { readonly size: number; readonly expiry: Timer }>();
  #taskQueue = Promise.resolve();

  constructor(deps: PartialBlobsDeps) {
    this.#deps = deps;
  }

  /** Finds the partial blobs that earlier processes left. */
  start(): void {
    this.#inBackground(async () => {
      for (const { name, size } of await this.#deps.disk.staged()) {
        if (isStreamedName(name) && size < PACED_BYTES_MIN) await this.#discard(name);
        else if (isPartialName(name)) this.#keep(name, size);
      }
    });
  }

  /** To be called after the last `release`. */
  async stop(): Promise<void> {
    await this.#taskQueue;
    for (const { expiry } of this.#idle.values()) expiry.cancel();
  }

  /** Like `Blobs.stage`, but reserves the missing bytes, and resumes from a saved prefix. The caller must `release` it. */
  async stage({ digest, size, upstream, isFresh }: PartialFile, priority: SpacePriority): Promise<IncomingBytes> {
    const { disk, blobs } = this.#deps;
    const name = partialName(digest, upstream);
    if (isFresh === true || size < RESUMABLE_BYTES_MIN || this.#inUse.has(name)) {
      const fresh = await blobs.stage(0, priority);
      await fresh.reserve(size);
      return fresh;
    }

    this.#inUse.add(name);
    try {
      await this.#taskQueue;
      if (name === partialName(digest) && !this.#idle.has(name)) await this.#adoptStreamOf(digest);
      // This checks the fence and the space before a prefix is hashed again, and creates no file.
      await blobs.stage(Math.max(0, size - (this.#idle.get(name)?.size ?? 0)), priority);
      const file = await disk.resume(name);
      this.#forget(name);
      if (file !== undefined && file.size() >= size) await file.truncate(size - 1);
      const staging = file === undefined ? blobs.newStaging(name, priority) : blobs.resumeStaging(file, priority);
      await staging.reserve(size - staging.size()).catch(async (cause: unknown) => {
        await this.release(staging, true);
        throw cause;
      });
      return staging;
    } catch (cause) {
      this.#inUse.delete(name);
      throw cause;
    }
  }

  /**
   * Stages the copy of an upload under its `streamedName`, with the bytes that a crashed process has left there. The
   * caller commits, adopts or discards it.
   */
  async stageStream(name: StagingName, priority: SpacePriority): Promise<IncomingBytes> {
    const { disk, blobs } = this.#deps;
    const fresh = await blobs.stage(0, priority, () => name);
    await this.#taskQueue;
    if (!this.#idle.has(name)) return fresh;
    this.#forget(name);
    const file = await disk.resume(name);
    return file === undefined ? fresh : blobs.resumeStaging(file, priority);
  }

  /** Closes the staging file if it is resumable and was interrupted, or had to yield its space; otherwise deletes it. */
  async release(staging: IncomingBytes, isInterrupted: boolean): Promise<void> {
    const { name } = staging;
    try {
      const isResumable = (isInterrupted || staging.hasYielded) && isPartialName(name) && staging.size() > 0;
      if (!isResumable || !this.#makeRoomFor(staging.size())) return await staging.discard();
      this.#keep(name, staging.size());
      await staging.close();
    } finally {
      this.#inUse.delete(name);
    }
  }

  /** Saves a blob prefix that was staged before its digest was known. The caller discards `staging` afterwards. */
  async adopt(staging: IncomingBytes, digest: Digest): Promise<void> {
    const name = partialName(digest);
    this.#inBackground(async () => {
      const isLargeEnough = staging.size() >= (this.#idle.get(name)?.size ?? RESUMABLE_BYTES_MIN);
      if (!isLargeEnough || this.#inUse.has(name) || !this.#makeRoomFor(staging.size())) return;
      // Flushed before closing, so that the caller can still discard the staging if a write has failed.
      await staging.settle();
      await staging.close();
      await this.#deps.disk.rename(staging.name, name);
      this.#keep(name, staging.size());
    });
    await this.#taskQueue;
  }

  has(digest: Digest): boolean {
    return this.#idleNamesOf(digest).length > 0;
  }

  /** Returns the bytes that an interrupted transfer has left. */
  sizeOf(digest: Digest): number {
    return Math.max(0, ...this.#idleNamesOf(digest).map((name) => this.#idle.get(name)?.size ?? 0));
  }

  /** Removes the partial copy of the blob. If that fails, `has` stays true. */
  async discard(digest: Digest): Promise<void> {
    this.#inBackground(async () => {
      for (const name of new Set([partialName(digest), ...this.#idleNamesOf(digest)])) await this.#discard(name);
    });
    await this.#taskQueue;
  }

  /** Returns the total size of the partial blobs that are not in use. */
  reclaimableBytes(): number {
    return [...this.#idle].reduce((sum, [name, { size }]) => sum + (this.#inUse.has(name) ? 0 : size), 0);
  }

  /** Removes all unused partial blobs, if that frees at least `shortfallBytes`. Reports whether any was removed. */
  async reclaim(shortfallBytes: number): Promise<boolean> {
    const kept = [...this.#idle].filter(([name]) => !this.#inUse.has(name));
    if (this.reclaimableBytes() < shortfallBytes) return false;
    for (const [name] of kept) this.#inBackground(async () => await this.#discard(name));
    await this.#taskQueue;
    return kept.some(([name]) => !this.#idle.has(name));
  }

  #idleNamesOf(digest: Digest): readonly StagingName[] {
    const start = partialName(digest);
    return [...this.#idle.keys()].filter((name) => name.startsWith(start));
  }

  /** Reports whether a file of `bytes` may be kept. At the limit it replaces the smallest one, if that is smaller. */
  #makeRoomFor(bytes: number): boolean {
    if (this.#idle.size < IDLE_FILES_MAX) return true;
    const smaller = [...this.#idle].filter(([name, { size }]) => size < bytes && !this.#inUse.has(name));
    const [name] = smaller.toSorted(([, left], [, right]) => left.size - right.size)[0] ?? [];
    if (name === undefined) return false;
    this.#forget(name);
    this.#inBackground(async () => await this.#discard(name));
    return true;
  }

  /** Gives a file of `stageStream` the blob's name, if a crashed process has left one with its first bytes. */
  async #adoptStreamOf(digest: Digest): Promise<void> {
    for (const [name, { size }] of [...this.#idle].filter(([idle]) => isStreamedName(idle))) {
      if ((await this.identifyStream({ name, size })) !== digest || !this.#idle.has(name)) continue;
      this.#forget(name);
      await this.#deps.disk.rename(name, partialName(digest));
      return this.#keep(partialName(digest), size);
    }
  }

  async #discard(name: StagingName): Promise<void> {
    if (this.#inUse.has(name)) return;
    await (await this.#deps.disk.resume(name))?.discard();
    this.#forget(name);
  }

  #keep(name: StagingName, size: number): void {
    const discard = async (): Promise<void> => await this.#discard(name);
    const ttlMs = isStreamedName(name) ? STREAMED_TTL_MS : partialTtlMs(size);
    this.#forget(name);
    this.#idle.set(name, {
      size,
      expiry: this.#deps.timers.after(ttlMs, () => this.#inBackground(discard)),
    });
  }

  #forget(name: StagingName): void {
    this.#idle.get(name)?.expiry.cancel();
    this.#idle.delete(name);
  }

  #inBackground(work: () => Promise<void>): void {
    this.#taskQueue = this.#taskQueue.then(work).catch((error: unknown) => {
      this.#deps.blobs.handleDiskError(error);
      this.#deps.telemetry.log("warn", "could not clean up interrupted transfers", { error });
    });
  }
}
