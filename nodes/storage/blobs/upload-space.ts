import { UPLOAD_FREE_BYTES_MIN, UPLOAD_SPACE_CHECK_BYTES } from "../../../shared/limits.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Disk } from "../../ports/disk.ts";
import { diskFull } from "../writer/disk-full.ts";

/** How long a reading of the free space is relied on, minus the bytes that uploads were promised since. */
export const DISK_SPACE_CACHED_MS_MAX = 100;

/**
 * Free space on the disk without the reserve, which the metadata store needs to finish what it has begun. Asking the
 * system costs as much as storing a small blob, so an answer is believed for a moment, less what was promised since.
 * But nothing is refused without asking again.
 */
export class UploadSpace {
  readonly #disk: Pick<Disk, "freeBytes">;
  readonly #clock: Clock;
  #freeBytes = 0;
  #seenMs = Number.NEGATIVE_INFINITY;
  #promisedBytes = 0;
  #looking: Promise<void> | undefined;

  constructor({ disk, clock }: { readonly disk: Pick<Disk, "freeBytes">; readonly clock: Clock }) {
    this.#disk = disk;
    this.#clock = clock;
  }

  /** Promises space for `bytes`. @throws {RegistryError} `UNAVAILABLE` when they would reach into the reserve. */
  async expect(bytes = 0): Promise<void> {
    const isOld = this.#clock.monotonicMs() - this.#seenMs > DISK_SPACE_CACHED_MS_MAX;
    if (isOld || this.#promisedBytes + bytes > UPLOAD_SPACE_CHECK_BYTES || !this.#fits(bytes)) await this.#look();
    if (!this.#fits(bytes)) throw diskFull(this.#freeBytes);
    this.#promisedBytes += bytes;
  }

  #fits(bytes: number): boolean {
    return this.#freeBytes - this.#promisedBytes - bytes >= UPLOAD_FREE_BYTES_MIN;
  }

  /** Asks the disk once for all callers that wait. */
  async #look(): Promise<void> {
    this.#looking ??= this.#ask().finally(() => {
      this.#looking = undefined;
    });
    await this.#looking;
  }

  async #ask(): Promise<void> {
    this.#freeBytes = await this.#disk.freeBytes();
    this.#promisedBytes = 0;
    this.#seenMs = this.#clock.monotonicMs();
  }
}
