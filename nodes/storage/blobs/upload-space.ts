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

/** How long a reading of the free space is relied on, minus the bytes that uploads were promised since. */
export const DISK_SPACE_CACHED_MS_MAX = 100;
/** What files may have accepted and not yet written, so that no reading of the free space shows it. */
const UNWRITTEN_BYTES_MAX = UPLOAD_SLOTS_MAX * UPLOAD_SLOT_BYTES;
/** A refusal of more than this says more about the upload than about the disk. */
const ORDINARY_BYTES_MAX = 1024 ** 3;
/** How long a refusal counts while smaller uploads fit. */
const REFUSAL_KEPT_MS = 5 * 60_000;

/**
 * Free space on the disk without the margin, which the metadata store needs to finish what it has begun. Every staged
 * byte passes `append`, whoever sends it and whatever size was stated for it.
 *
 * Asking the system costs as much as storing a small blob, so an answer is believed for a moment, less what was promised
 * since. But nothing is refused without asking again, nor while something can be given up.
 */
export class UploadSpace {
  /** Gives up bytes that nobody is likely to come back for, and reports whether there were any. */
  makeRoom: (lackingBytes: number) => Promise<boolean> = async () => await Promise.resolve(false);
  /** Returns the most that `makeRoom` can free. */
  spareBytes: () => Promise<number> = async () => await Promise.resolve(0);
  /** Called at each refusal for lack of space. */
  onShortage: () => void = () => undefined;
  readonly #disk: Pick<Disk, "freeBytes">;
  readonly #clock: Clock;
  #freeBytes = 0;
  #seenMs = Number.NEGATIVE_INFINITY;
  #promisedBytes = 0;
  /** Of the calls of `append` that have not ended. */
  #appendingBytes = 0;
  #looking: Promise<void> | undefined;
  /** The last refusal, with the free space that would have avoided it. */
  #refusal: { readonly neededBytes: number; readonly atMs: number } | undefined;

  constructor({ disk, clock }: { readonly disk: Pick<Disk, "freeBytes">; readonly clock: Clock }) {
    this.#disk = disk;
    this.#clock = clock;
  }

  /** Promises space for `bytes`. @throws {RegistryError} `UNAVAILABLE` when they would reach into the margin. */
  async expect(bytes = 0): Promise<void> {
    await this.#promise(bytes, 0);
  }

  /**
   * Refuses a stated size that would not fit even if all were given up that can be. Promises and frees nothing.
   * @throws {RegistryError} as `expect` does.
   */
  async expectPossible(bytes: number): Promise<void> {
    if (this.#needsLook(bytes)) await this.#look();
    if (this.#lackingFor(bytes) <= 0) return;
    // In this order, so that bytes which are freed meanwhile are not missed.
    const spareBytes = await this.spareBytes();
    await this.#look();
    if (this.#lackingFor(bytes) > spareBytes) throw this.#refuse(bytes);
  }

  /** Appends to a staged file if the bytes fit. @throws {RegistryError} as `expect` does. */
  async append(file: Pick<Staging, "append" | "settle">, bytes: Uint8Array): Promise<void> {
    await this.#promise(bytes.length, bytes.length);
    try {
      await file.append(bytes);
      // Near the margin, a reading of the free space has to show all that was appended.
      if (this.#lackingFor(UNWRITTEN_BYTES_MAX + UPLOAD_SPACE_CHECK_BYTES) > 0) await file.settle();
    } finally {
      this.#appendingBytes -= bytes.length;
    }
  }

  /**
   * Says that a blob of ordinary size was refused, and would be again. Uploads never reach into the margin, so a disk
   * that they fill stays just above it, and the free space alone would not show that they fail.
   */
  async shortage(): Promise<string | undefined> {
    if (this.#refusal === undefined) return undefined;
    await this.#look();
    const { neededBytes, atMs } = this.#refusal;
    const isOld = this.#clock.monotonicMs() - atMs > REFUSAL_KEPT_MS;
    if (this.#freeBytes < (isOld ? UPLOAD_FREE_BYTES_MIN : neededBytes)) {
      return `${formatSize(this.#freeBytes)} free, which was too little for a blob`;
    }
    this.#refusal = undefined;
    return undefined;
  }

  #refuse(bytes: number): Error {
    const neededBytes = this.#freeBytes + this.#lackingFor(bytes);
    if (bytes <= ORDINARY_BYTES_MAX) this.#refusal = { neededBytes, atMs: this.#clock.monotonicMs() };
    this.onShortage();
    return diskFull(this.#freeBytes);
  }

  async #promise(bytes: number, appendingBytes: number): Promise<void> {
    if (this.#needsLook(bytes)) await this.#look();
    while (this.#lackingFor(bytes) > 0) {
      const wasFreed = await this.makeRoom(this.#lackingFor(bytes));
      // The reading may have shown an append that was still running, which then counts twice.
      if (wasFreed || this.#promisedBytes > 0) await this.#look();
      if (!wasFreed && this.#lackingFor(bytes) > 0) throw this.#refuse(bytes);
    }
    this.#promisedBytes += bytes;
    this.#appendingBytes += appendingBytes;
  }

  #needsLook(bytes: number): boolean {
    const isOld = this.#clock.monotonicMs() - this.#seenMs > DISK_SPACE_CACHED_MS_MAX;
    return isOld || this.#promisedBytes + bytes > UPLOAD_SPACE_CHECK_BYTES || this.#lackingFor(bytes) > 0;
  }

  #lackingFor(bytes: number): number {
    return UPLOAD_FREE_BYTES_MIN + this.#promisedBytes + bytes - this.#freeBytes;
  }

  /** Asks the disk once for all callers that wait. */
  async #look(): Promise<void> {
    this.#looking ??= this.#ask().finally(() => {
      this.#looking = undefined;
    });
    await this.#looking;
  }

  async #ask(): Promise<void> {
    const shownBytes = this.#promisedBytes - this.#appendingBytes;
    this.#freeBytes = await this.#disk.freeBytes();
    this.#promisedBytes -= shownBytes;
    this.#seenMs = this.#clock.monotonicMs();
  }
}
