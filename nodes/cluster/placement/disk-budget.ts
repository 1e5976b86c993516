import { NO_LABELS } from "../../../shared/api/metrics.ts";
import { formatSize } from "../../../shared/format.ts";
import { UPLOAD_FREE_BYTES_MIN } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { DiskReserve } from "../../ports/reserve.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { SizedBlob } from "../../storage/images/repository-graph.ts";
import { diskFull } from "../../storage/writer/disk-full.ts";

/** Background replication pauses below this much free space, well before pushes and pulls are refused. */
export const COPY_FREE_BYTES_MIN = 2 * UPLOAD_FREE_BYTES_MIN;

export type DiskBudgetDeps = { readonly reserve: Pick<DiskReserve, "freeBytes">; readonly telemetry: Telemetry };

/** Admits copies while they leave enough free disk space, and reports when copying is paused. */
export class DiskBudget {
  readonly #deps: DiskBudgetDeps;
  /** Sizes by digest, of the blobs that wait for space and of those that are being copied. */
  readonly #deferred = new Map<Digest, number>();
  readonly #admitted = new Map<Digest, number>();
  #admittedBytes = 0;

  constructor(deps: DiskBudgetDeps) {
    this.#deps = deps;
    deps.telemetry.set("meridian_placement_paused", NO_LABELS, 0);
  }

  get pauseReason(): string | undefined {
    if (this.#deferred.size === 0) return undefined;
    return `its disk is nearly full, and copies must leave ${formatSize(COPY_FREE_BYTES_MIN)} free`;
  }

  /** Whether `bytes` fit in addition to the blobs that are being copied. */
  fits(bytes: number): boolean {
    return this.#deps.reserve.freeBytes() - this.#admittedBytes - bytes >= COPY_FREE_BYTES_MIN;
  }

  /** Returns the blob's size if it is waiting for space. */
  deferredBytes(digest: Digest): number | undefined {
    return this.#deferred.get(digest);
  }

  /** Runs `copy` if the blob fits. Returns whether it ran. */
  async admit({ digest, size }: SizedBlob, copy: () => Promise<void>): Promise<boolean> {
    if (!this.fits(size)) {
      this.#defer({ digest, size });
      return false;
    }

    this.forget(digest);
    this.#setAdmitted(digest, size);
    try {
      await copy();
      return true;
    } finally {
      this.#setAdmitted(digest, undefined);
    }
  }

  /** Sets an admitted blob's real size, which a manifest may understate. @throws {RegistryError} if too large. */
  correctSize({ digest, size }: SizedBlob): void {
    const addedBytes = size - (this.#admitted.get(digest) ?? size);
    if (addedBytes <= 0) return;
    if (this.fits(addedBytes)) return this.#setAdmitted(digest, size);
    this.#defer({ digest, size });
    throw diskFull(this.#deps.reserve.freeBytes());
  }

  /** Removes the blob from the set that is waiting for free space. */
  forget(digest: Digest): void {
    if (!this.#deferred.delete(digest) || this.#deferred.size > 0) return;
    this.#deps.telemetry.set("meridian_placement_paused", NO_LABELS, 0);
    this.#deps.telemetry.log("info", "copies are no longer paused");
  }

  #defer({ digest, size }: SizedBlob): void {
    const { reserve, telemetry } = this.#deps;
    const freeBytes = reserve.freeBytes();
    if (this.#deferred.size === 0) telemetry.log("warn", "copies are paused: the disk is nearly full", { freeBytes });
    telemetry.set("meridian_placement_paused", NO_LABELS, 1);
    this.#deferred.set(digest, size);
  }

  #setAdmitted(digest: Digest, size: number | undefined): void {
    this.#admittedBytes += (size ?? 0) - (this.#admitted.get(digest) ?? 0);
    if (size === undefined) this.#admitted.delete(digest);
    else this.#admitted.set(digest, size);
  }
}
