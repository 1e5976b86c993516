/**
 * The one account of the node's disk. Whatever writes more than metadata there has a reservation, and every byte passes
 * through it, whatever size was declared. A byte counts once: as reserved until it is written, then as used.
 *
 * Two conditions are kept apart. A need *fits* if the free and the reclaimable space cover it, its margin, and the
 * reservations ahead of it: those of a higher priority, and the earlier ones of its own. Space is *reclaimed* only for
 * bytes that have arrived and would use the margin. So a declared size deletes nothing.
 *
 * Measuring costs as much as storing a small blob, so a measurement is cached briefly, less the bytes written since.
 * Nothing is refused without a fresh measurement.
 */
import { formatSize } from "../../../shared/format.ts";
import {
  UPLOAD_FREE_BYTES_MIN,
  UPLOAD_SLOT_BYTES,
  UPLOAD_SLOTS_MAX,
  UPLOAD_SPACE_CHECK_BYTES,
} from "../../../shared/limits.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Disk } from "../../ports/disk.ts";
import { doesNotFit, OutOfSpaceError } from "../writer/disk-full.ts";
import { type Reservation, ReservedSpace, SPACE_PRIORITIES, type SpacePriority } from "./reservation.ts";

/** How long a measurement of the free space is cached. */
export const DISK_SPACE_CACHED_MS_MAX = 100;
/** Upper bound on buffered staging writes, which the free-space measurement does not reflect yet. */
const UNWRITTEN_BYTES_MAX = UPLOAD_SLOTS_MAX * UPLOAD_SLOT_BYTES;
/** Rejecting a larger upload than this is not reported as a shortage of disk space. */
const TYPICAL_BLOB_BYTES_MAX = 1024 ** 3;
/** How long a rejection is reported as a shortage while smaller uploads still fit. */
const SHORTAGE_TTL_MS = 5 * 60_000;
/** What is deleted first. Unfinished transfers come late, because they may be resumed. */
const RECLAIM_ORDER = ["edge-images", "lazy-copies", "unfinished", "scratch-files"] as const;

export type Reclaimer = {
  /** Returns the most that `reclaim` can free. It deletes nothing. */
  readonly reclaimableBytes: (shortfallBytes: number, priority: SpacePriority) => Promise<number>;
  /** Deletes something, or waits for the space of what it has deleted. Reports whether to measure again. */
  readonly reclaim: (shortfallBytes: number, priority: SpacePriority) => Promise<boolean>;
  /** For one that cannot count without deleting: like `reclaim`, before a need is refused. */
  readonly reclaimAhead?: Reclaimer["reclaim"];
};

export class DiskAccount {
  readonly reclaimers: Partial<Record<(typeof RECLAIM_ORDER)[number], Reclaimer>> = {};
  /** Called when an upload or a transfer is refused. */
  onShortage: () => void = () => undefined;
  readonly #disk: Pick<Disk, "freeBytes">;
  readonly #clock: Clock;
  /** In the order in which they began to hold space. */
  readonly #reserved = new Set<ReservedSpace>();
  #measured = { freeBytes: 0, atMs: Number.NEGATIVE_INFINITY };
  /** What has been counted for the current measurement. */
  readonly #reclaimableBytes = new Map<SpacePriority, number>();
  /** Bytes that the measurement does not include, and those of them whose writes are in progress. */
  #unmeasuredBytes = 0;
  #writingBytes = 0;
  #refreshing: Promise<void> | undefined;
  #refusal: { readonly bytes: number; readonly atMs: number } | undefined;

  constructor({ disk, clock }: { readonly disk: Pick<Disk, "freeBytes">; readonly clock: Clock }) {
    this.#disk = disk;
    this.#clock = clock;
  }

  /** Opens an empty reservation, for one writer. Disposing of it empties it again. */
  open(priority: SpacePriority): Reservation {
    const space = new ReservedSpace(priority);
    return {
      reserve: async (bytes) =>
        await this.#whenFits(space, bytes, () => {
          space.remainingBytes = bytes;
          if (bytes > 0) this.#reserved.add(space);
        }),
      append: async (file, bytes) =>
        await this.#write(space, bytes.length, async () => {
          await file.append(bytes);
          // Near the margin, flush, so that the next measurement includes all appended bytes.
          if (this.#shortfallFor(priority, UNWRITTEN_BYTES_MAX + UPLOAD_SPACE_CHECK_BYTES) > 0) await file.settle();
        }),
      spend: async (bytes) => await this.#write(space, bytes),
      hasYielded: () => priority === "background" && space.wasRefused,
      [Symbol.dispose]: () => {
        space.remainingBytes = 0;
        this.#reserved.delete(space);
      },
    };
  }

  /** Like `Reservation.reserve`, but reserves nothing. */
  async expectFits(bytes: number, priority: SpacePriority): Promise<void> {
    await this.#whenFits(new ReservedSpace(priority), bytes);
  }

  async fits(bytes: number, priority: SpacePriority): Promise<boolean> {
    try {
      await this.expectFits(bytes, priority);
      return true;
    } catch (cause) {
      if (cause instanceof OutOfSpaceError) return false;
      throw cause;
    }
  }

  /** Returns what all reservations hold. */
  reservedBytes(): number {
    return this.#heldAhead(new ReservedSpace("prefetch"));
  }

  /** Returns the free space that nobody has reserved. */
  async unreservedBytes(): Promise<number> {
    await this.#refresh();
    return this.#measured.freeBytes - this.#unmeasuredBytes - this.reservedBytes();
  }

  /**
   * Describes the shortage if a blob of ordinary size was rejected, and would be again. Uploads never use the margin,
   * so a disk that they fill stays just above it, and the free space alone would not show that they fail.
   */
  async shortage(): Promise<string | undefined> {
    if (this.#refusal === undefined) return undefined;
    const { bytes, atMs } = this.#refusal;
    await this.#refresh();
    const isOld = this.#clock.monotonicMs() - atMs > SHORTAGE_TTL_MS;
    const neededBytes = isOld ? 0 : bytes + this.#heldAhead(new ReservedSpace("upload"));
    const { freeBytes } = this.#measured;
    if (freeBytes < UPLOAD_FREE_BYTES_MIN + neededBytes) {
      return `${formatSize(freeBytes)} free, which was too little for a blob`;
    }
    this.#refusal = undefined;
    return undefined;
  }

  /** Calls `grant` in the same turn as the check, so that no two needs get the same space. */
  async #whenFits(space: ReservedSpace, bytes: number, grant?: () => void): Promise<void> {
    const { priority } = space;
    const shortfall = (): number => this.#shortfallFor(priority, bytes + this.#heldAhead(space));
    if (this.#isStale(bytes)) await this.#refresh();
    let reclaimableBytes = this.#reclaimableBytes.get(priority) ?? 0;
    while (shortfall() > reclaimableBytes) {
      reclaimableBytes = await this.#countReclaimable(shortfall(), priority);
      // The disk is measured second, so that bytes which are freed between the two calls are not missed.
      await this.#refresh();
      this.#reclaimableBytes.set(priority, reclaimableBytes);
      if (shortfall() > reclaimableBytes && !(await this.#reclaim("reclaimAhead", shortfall(), priority))) {
        throw this.#refuse(space, bytes, shortfall() - reclaimableBytes);
      }
    }
    grant?.();
  }

  async #write(space: ReservedSpace, bytes: number, write?: () => Promise<void>): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    // An upload that was idle queues behind those that have relied on its space meanwhile.
    if (space.isIdle(nowMs) && this.#reserved.delete(space)) this.#reserved.add(space);
    space.beginWrite(nowMs);
    let grantedBytes = 0;
    try {
      if (this.#heldAhead(space) > 0) await this.#whenFits(space, bytes);
      await this.#whenFree(space, bytes, () => {
        grantedBytes = bytes;
        space.countWritten(bytes);
        this.#unmeasuredBytes += bytes;
        this.#writingBytes += bytes;
      });
      await write?.();
    } finally {
      this.#writingBytes -= grantedBytes;
      space.endWrite(this.#clock.monotonicMs());
    }
  }

  /** Reclaims space until `bytes` leave the margin free, and calls `grant` in the same turn as that check. */
  async #whenFree(space: ReservedSpace, bytes: number, grant: () => void): Promise<void> {
    const shortfall = (): number => this.#shortfallFor(space.priority, bytes);
    if (this.#isStale(bytes) || shortfall() > 0) await this.#refresh();
    while (shortfall() > 0) {
      const wasFreed = await this.#reclaim("reclaim", shortfall(), space.priority);
      // The measurement may have included a write that was still running, which then counts twice.
      if (this.#unmeasuredBytes > 0) await this.#refresh();
      if (!wasFreed && shortfall() > 0) throw this.#refuse(space, bytes, shortfall());
    }
    grant();
  }

  #reclaimersFor(priority: SpacePriority): readonly Reclaimer[] {
    return priority === "prefetch" ? [] : RECLAIM_ORDER.flatMap((name) => this.reclaimers[name] ?? []);
  }

  async #countReclaimable(shortfallBytes: number, priority: SpacePriority): Promise<number> {
    let bytes = 0;
    for (const { reclaimableBytes } of this.#reclaimersFor(priority)) {
      bytes += await reclaimableBytes(shortfallBytes, priority);
    }
    return bytes;
  }

  /** Asks the reclaimers until one deletes something, and then measures again. Returns whether one did. */
  async #reclaim(how: "reclaim" | "reclaimAhead", shortfallBytes: number, priority: SpacePriority): Promise<boolean> {
    for (const reclaimer of this.#reclaimersFor(priority)) {
      if ((await reclaimer[how]?.(shortfallBytes, priority)) !== true) continue;
      await this.#refresh();
      return true;
    }
    return false;
  }

  #refuse(space: ReservedSpace, bytes: number, shortfallBytes: number): Error {
    const { priority, writtenBytes } = space;
    space.wasRefused = true;
    if (priority === "upload" || priority === "transfer") {
      if (bytes <= TYPICAL_BLOB_BYTES_MAX) this.#refusal = { bytes, atMs: this.#clock.monotonicMs() };
      this.onShortage();
    }
    return doesNotFit({
      neededBytes: writtenBytes + bytes,
      availableBytes: Math.max(0, writtenBytes + bytes - shortfallBytes),
      freeBytes: this.#measured.freeBytes,
    });
  }

  #heldAhead(own: ReservedSpace): number {
    const nowMs = this.#clock.monotonicMs();
    const ownRank = SPACE_PRIORITIES[own.priority].rank;
    let [bytes, isEarlier] = [0, true];
    for (const other of this.#reserved) {
      const { rank } = SPACE_PRIORITIES[other.priority];
      if (other === own) isEarlier = false;
      else if (rank < ownRank || (rank === ownRank && isEarlier)) bytes += other.heldBytes(nowMs);
    }
    return bytes;
  }

  #shortfallFor(priority: SpacePriority, bytes: number): number {
    return SPACE_PRIORITIES[priority].marginBytes + this.#unmeasuredBytes + bytes - this.#measured.freeBytes;
  }

  #isStale(bytes: number): boolean {
    const isOld = this.#clock.monotonicMs() - this.#measured.atMs > DISK_SPACE_CACHED_MS_MAX;
    return isOld || this.#unmeasuredBytes + bytes > UPLOAD_SPACE_CHECK_BYTES;
  }

  /** Measures the free space. Concurrent callers share one measurement. */
  async #refresh(): Promise<void> {
    this.#refreshing ??= this.#measure().finally(() => {
      this.#refreshing = undefined;
    });
    await this.#refreshing;
  }

  async #measure(): Promise<void> {
    const measuredBytes = this.#unmeasuredBytes - this.#writingBytes;
    const freeBytes = await this.#disk.freeBytes();
    this.#measured = { freeBytes, atMs: this.#clock.monotonicMs() };
    this.#unmeasuredBytes -= measuredBytes;
    this.#reclaimableBytes.clear();
  }
}
