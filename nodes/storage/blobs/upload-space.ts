import { formatSize } from "../../../shared/format.ts";
import {
  UPLOAD_FREE_BYTES_MIN,
  UPLOAD_SLOT_BYTES,
  UPLOAD_SLOTS_MAX,
  UPLOAD_SPACE_CHECK_BYTES,
} from "../../../shared/limits.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Disk } from "../../ports/disk.ts";
import type { Staging } from "../../ports/staging.ts";
import { diskFull } from "../writer/disk-full.ts";

/** How long a measurement of the free space is cached. Bytes reserved since then are subtracted from it. */
export const DISK_SPACE_CACHED_MS_MAX = 100;
/** Upper bound on buffered staging writes, which the free-space measurement does not reflect yet. */
const UNWRITTEN_BYTES_MAX = UPLOAD_SLOTS_MAX * UPLOAD_SLOT_BYTES;
/** Rejecting a larger upload than this is not reported as a shortage of disk space. */
const TYPICAL_BLOB_BYTES_MAX = 1024 ** 3;
/** How long a rejection is reported as a shortage while smaller uploads still fit. */
const SHORTAGE_TTL_MS = 5 * 60_000;

/**
 * Admits uploads by free disk space, leaving a safety margin that the metadata store needs to finish its writes. Every
 * staged byte passes through `append`, whatever its source and declared size.
 *
 * Measuring costs as much as storing a small blob, so a measurement is cached briefly, less the bytes reserved since.
 * Nothing is rejected without a fresh measurement, or while space can be reclaimed.
 */
export class UploadSpace {
  /** Deletes staged bytes that are unlikely to be resumed, and reports whether there were any. */
  reclaim: (shortfallBytes: number) => Promise<boolean> = async () => await Promise.resolve(false);
  /** Returns the most that `reclaim` can free. */
  reclaimableBytes: () => Promise<number> = async () => await Promise.resolve(0);
  /** Called at each refusal for lack of space. */
  onShortage: () => void = () => undefined;
  readonly #disk: Pick<Disk, "freeBytes">;
  readonly #clock: Clock;
  #freeBytes = 0;
  #measuredAtMs = Number.NEGATIVE_INFINITY;
  #reservedBytes = 0;
  /** Total size of the `append` calls in progress. */
  #appendingBytes = 0;
  #refreshing: Promise<void> | undefined;
  /** The last refusal, with the free space that would have avoided it. */
  #refusal: { readonly neededBytes: number; readonly atMs: number } | undefined;

  constructor({ disk, clock }: { readonly disk: Pick<Disk, "freeBytes">; readonly clock: Clock }) {
    this.#disk = disk;
    this.#clock = clock;
  }

  /** Reserves space for `bytes`. @throws {RegistryError} `UNAVAILABLE` when they would use the safety margin. */
  async reserve(bytes = 0): Promise<void> {
    await this.#reserve(bytes, 0);
  }

  /**
   * Rejects a declared size that would not fit even after reclaiming all that is possible. Reserves and frees nothing.
   * @throws {RegistryError} as `reserve` does.
   */
  async expectFits(bytes: number): Promise<void> {
    if (this.#needsRefresh(bytes)) await this.#refresh();
    if (this.#shortfallFor(bytes) <= 0) return;
    // The disk is measured second, so that bytes which are freed between the two calls are not missed.
    const reclaimableBytes = await this.reclaimableBytes();
    await this.#refresh();
    if (this.#shortfallFor(bytes) > reclaimableBytes) throw this.#refuse(bytes);
  }

  /** Appends to a staged file if the bytes fit. @throws {RegistryError} as `reserve` does. */
  async append(file: Pick<Staging, "append" | "settle">, bytes: Uint8Array): Promise<void> {
    await this.#reserve(bytes.length, bytes.length);
    try {
      await file.append(bytes);
      // Near the margin, flush, so that the next measurement includes all appended bytes.
      if (this.#shortfallFor(UNWRITTEN_BYTES_MAX + UPLOAD_SPACE_CHECK_BYTES) > 0) await file.settle();
    } finally {
      this.#appendingBytes -= bytes.length;
    }
  }

  /**
   * Describes the shortage if a blob of ordinary size was rejected, and would be again. Uploads never use the margin,
   * so a disk that they fill stays just above it, and the free space alone would not show that they fail.
   */
  async shortage(): Promise<string | undefined> {
    if (this.#refusal === undefined) return undefined;
    await this.#refresh();
    const { neededBytes, atMs } = this.#refusal;
    const isOld = this.#clock.monotonicMs() - atMs > SHORTAGE_TTL_MS;
    if (this.#freeBytes < (isOld ? UPLOAD_FREE_BYTES_MIN : neededBytes)) {
      return `${formatSize(this.#freeBytes)} free, which was too little for a blob`;
    }
    this.#refusal = undefined;
    return undefined;
  }

  #refuse(bytes: number): Error {
    const neededBytes = this.#freeBytes + this.#shortfallFor(bytes);
    if (bytes <= TYPICAL_BLOB_BYTES_MAX) this.#refusal = { neededBytes, atMs: this.#clock.monotonicMs() };
    this.onShortage();
    return diskFull(this.#freeBytes);
  }

  async #reserve(bytes: number, appendingBytes: number): Promise<void> {
    if (this.#needsRefresh(bytes)) await this.#refresh();
    while (this.#shortfallFor(bytes) > 0) {
      const wasFreed = await this.reclaim(this.#shortfallFor(bytes));
      // The measurement may have included an append that was still running, which then counts twice.
      if (wasFreed || this.#reservedBytes > 0) await this.#refresh();
      if (!wasFreed && this.#shortfallFor(bytes) > 0) throw this.#refuse(bytes);
    }
    this.#reservedBytes += bytes;
    this.#appendingBytes += appendingBytes;
  }

  #needsRefresh(bytes: number): boolean {
    const isOld = this.#clock.monotonicMs() - this.#measuredAtMs > DISK_SPACE_CACHED_MS_MAX;
    return isOld || this.#reservedBytes + bytes > UPLOAD_SPACE_CHECK_BYTES || this.#shortfallFor(bytes) > 0;
  }

  #shortfallFor(bytes: number): number {
    return UPLOAD_FREE_BYTES_MIN + this.#reservedBytes + bytes - this.#freeBytes;
  }

  /** Measures the free space. Concurrent callers share one measurement. */
  async #refresh(): Promise<void> {
    this.#refreshing ??= this.#measure().finally(() => {
      this.#refreshing = undefined;
    });
    await this.#refreshing;
  }

  async #measure(): Promise<void> {
    const measuredBytes = this.#reservedBytes - this.#appendingBytes;
    this.#freeBytes = await this.#disk.freeBytes();
    this.#reservedBytes -= measuredBytes;
    this.#measuredAtMs = this.#clock.monotonicMs();
  }
}
